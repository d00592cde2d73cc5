package main

import (
	"fmt"
	"io"
	"net"
	"syscall"
	"time"
)

var (
	listener net.Listener
	client   net.Conn
)

// listen opens port 8080.
func listen(...string) (_ string, err error) {
	listener, err = net.Listen("tcp", ":8080")
	return "listening", err
}

// accept:MIB sends that much to the first client, and leaves its connection open.
func accept(args ...string) (_ string, err error) {
	if client, err = listener.Accept(); err == nil {
		_, err = client.Write(make([]byte, number(args[0])<<20))
	}
	return "", err
}

// receive:HOST reads from its port 8080 to the end. The name may take a while to become known.
func receive(args ...string) (string, error) {
	c, err := net.Dial("tcp", args[0]+":8080")
	for ; err != nil; c, err = net.Dial("tcp", args[0]+":8080") {
		time.Sleep(100 * time.Millisecond)
	}
	defer c.Close()
	_ = c.(*net.TCPConn).SetKeepAlive(false) // it would hide a missing end
	n, err := io.Copy(io.Discard, c)
	return fmt.Sprint(n, " bytes"), err
}

// icmp opens the kind of socket with which users ping.
func icmp(...string) (string, error) {
	_, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM, syscall.IPPROTO_ICMP)
	return "opened", err
}
