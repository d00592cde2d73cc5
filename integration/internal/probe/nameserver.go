package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/miekg/dns"
)

// nameServer serves DNS at port 53 of all addresses, with sockets that share no port. It answers TXT queries for names
// in inside.test with the client's address, and big.inside.test only over TCP. It forwards all others to 127.0.0.11.
// It also accepts TCP connections at 127.0.0.1:7000.
func nameServer([]string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()

	private, err := net.Listen("tcp", "127.0.0.1:7000")
	if err != nil {
		return err
	}
	errs := make(chan error, 5)
	go func() { errs <- echoLines(private) }()

	for _, network := range []string{"udp4", "tcp4", "udp6", "tcp6"} {
		server := &dns.Server{Net: network, Addr: ":53", Handler: dns.HandlerFunc(answerQuery)}
		go func() { errs <- fmt.Errorf("serve %s: %w", network, server.ListenAndServe()) }()
	}

	select {
	case err := <-errs:
		return err
	case <-ctx.Done():
		return nil
	}
}

func answerQuery(w dns.ResponseWriter, query *dns.Msg) {
	name, network := query.Question[0].Name, w.LocalAddr().Network()
	reply := new(dns.Msg).SetReply(query)

	switch {
	case name == "big.inside.test." && network == "udp":
		reply.Truncated = true
	case strings.HasSuffix(name, ".inside.test."):
		client, _, _ := net.SplitHostPort(w.RemoteAddr().String())
		header := dns.RR_Header{Name: name, Rrtype: dns.TypeTXT, Class: dns.ClassINET}
		reply.Answer = []dns.RR{&dns.TXT{Hdr: header, Txt: []string{client}}}
	default:
		forwarded, _, err := (&dns.Client{Net: network, Timeout: timeout}).Exchange(query, "127.0.0.11:53")
		if err != nil {
			return
		}
		reply = forwarded
	}

	_ = w.WriteMsg(reply) // a client that is gone asks again
}
