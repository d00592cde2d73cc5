package guards

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"net/smtp"
	"net/url"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// The addresses of clients.
const (
	publicIPv4 = "203.0.113.7"
	publicIPv6 = "2001:db8:2::7"
	// office is on the machines' own network.
	office = "10.88.0.254"
)

// client is outside the swarm, and connects to one node, whatever host a URL names.
type client struct {
	swarm *swarm
	from  string
	node  int
	// authority is trusted for sites. It is nil for plain HTTP.
	authority *x509.CertPool
	// cookies is nil until the client has logged in.
	cookies http.CookieJar
}

func (c client) String() string { return fmt.Sprintf("%s through node%d", c.from, c.node) }

// nodeAddr returns the node's address in the client's family.
func (c client) nodeAddr() string {
	if netip.MustParseAddr(c.from).Is6() {
		return machineAddr6(c.node)
	}
	return lab.MachineAddr(c.node)
}

func (c client) dial(ctx context.Context, port string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: patience, LocalAddr: &net.TCPAddr{IP: net.ParseIP(c.from)}}

	return lab.OpenSocket(c.swarm.Machines, outside, func() (net.Conn, error) {
		return dialer.DialContext(ctx, "tcp", net.JoinHostPort(c.nodeAddr(), port))
	})
}

// browser uses a new connection for each request, so that it repeats none that has failed.
func (c client) browser() *http.Client {
	return &http.Client{Timeout: patience, Jar: c.cookies, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: c.authority},
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(addr) // the transport has joined them
			return c.dial(ctx, port)
		},
	}}
}

// get returns the body of a response, which must have a status.
func (c client) get(url string, status int) (string, error) {
	resp, err := c.browser().Get(url)
	if err != nil {
		return "", fmt.Errorf("%v: %w", c, err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return "", fmt.Errorf("%v: read %s: %w", c, url, err)
	}
	if resp.StatusCode != status {
		return "", fmt.Errorf("%v: %s answers %s, want %d: %.200q", c, url, resp.Status, status, body)
	}

	return string(body), nil
}

// expect returns an error unless a response has a status, and a text in its body.
func (c client) expect(url string, status int, text string) error {
	body, err := c.get(url, status)
	if err == nil && !strings.Contains(body, text) {
		return fmt.Errorf("%v: %s answers %.200q, want %q in it", c, url, body, text)
	}

	return err
}

// seenBy returns the client's address as a web server reports it, at the end of its response.
func (c client) seenBy(url string) (string, error) {
	body, err := c.get(url, http.StatusOK)
	_, addr, _ := strings.Cut(body, "you are ")

	return strings.TrimSpace(addr), err
}

// logIn fills in the form of oauth2-proxy, and returns a client that has its cookie.
func (c client) logIn() (client, error) {
	c.cookies, _ = cookiejar.New(nil) // it never fails

	form := url.Values{"username": {"ada"}, "password": {"lovelace"}}
	resp, err := c.browser().PostForm("https://crm.test/oauth2/sign_in", form)
	if err != nil {
		return c, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return c, fmt.Errorf("%v: the login ends at %s with %s", c, resp.Request.URL, resp.Status)
	}
	return c, nil
}

// sendMail hands a message to the server at port 25. If that refuses it, the error is a *textproto.Error.
func (c client) sendMail(recipient string) error {
	conn, err := c.dial(context.Background(), "25")
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}

	server, err := smtp.NewClient(conn, "mail.example.org")
	if err != nil {
		return err
	}
	if err := server.Mail("bob@example.com"); err != nil {
		return err
	}
	if err := server.Rcpt(recipient); err != nil {
		return err
	}

	message, err := server.Data()
	if err != nil {
		return err
	}
	if _, err := io.WriteString(message, "Subject: hello\r\n\r\nhello\r\n"); err != nil {
		return err
	}
	if err := message.Close(); err != nil {
		return err
	}

	return server.Quit()
}

// checkPeer returns an error unless a task has seen an IPv4 client's own address, or a stand-in for an IPv6 client.
func (c client) checkPeer(seen string) error {
	want := netip.PrefixFrom(netip.MustParseAddr(c.from), 32)
	if want.Addr().Is6() {
		want = netip.MustParsePrefix("240.0.0.0/4")
	}

	addr, err := netip.ParseAddr(seen)
	if err != nil || !want.Contains(addr.Unmap()) {
		return fmt.Errorf("%v: the task sees %q, want an address in %v", c, seen, want)
	}
	return nil
}
