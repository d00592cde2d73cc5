package proxy

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
)

// From RFC 1928.
const (
	socksVersion             = 5
	noAuthentication         = 0
	noMethod                 = 0xff
	socksConnect             = 1
	kindIPv4, kindName       = 1, 3
	kindIPv6                 = 4
	replyOK, replyFailure    = 0, 1
	replyNoNetwork           = 3
	replyNoHost              = 4
	replyRefused             = 5
	replyCommand, replyOther = 7, 8
)

func socksReply(code byte) string {
	return string([]byte{socksVersion, code, 0, kindIPv4, 0, 0, 0, 0, 0, 0})
}

func (s *server) serveSOCKS(ctx context.Context, c net.Conn, in *bufio.Reader) {
	_, _ = in.Discard(1) // the version
	methods, err := readCounted(in)
	// A SOCKS client waits for the answer. If more bytes follow at once, it is another protocol, such as WebRTC.
	if err != nil || in.Buffered() > 0 {
		return
	}
	if bytes.IndexByte(methods, noAuthentication) < 0 {
		s.report("a client requires password authentication, which the proxy does not use")
		_, _ = c.Write([]byte{socksVersion, noMethod})
		return
	}
	if _, err := c.Write([]byte{socksVersion, noAuthentication}); err != nil {
		return
	}
	addr, err := readRequest(in)
	var to net.Conn
	if err == nil {
		to, err = s.connect(ctx, addr)
	}
	if err == nil {
		defer to.Close()
		tunnel(ctx, c, in, to, socksReply(replyOK))
	} else if failure, ok := errors.AsType[*dialError](err); ok {
		_, _ = io.WriteString(c, socksReply(failure.reply)) // the connection ends anyway
	}
}

// readRequest returns the host:port of a CONNECT request.
func readRequest(in *bufio.Reader) (string, error) {
	head, err := readBytes(in, 4)
	if err != nil {
		return "", err
	}
	var host []byte
	switch head[3] {
	case kindName:
		host, err = readCounted(in)
	case kindIPv4, kindIPv6:
		host, err = readBytes(in, 4*int(head[3]))
		host = []byte(net.IP(host).String())
	default:
		return "", &dialError{replyOther, "unknown kind of address"}
	}
	var port uint16
	if err == nil {
		err = binary.Read(in, binary.BigEndian, &port)
	}
	if err == nil && (head[0] != socksVersion || head[1] != socksConnect) {
		err = &dialError{replyCommand, "only CONNECT is supported"}
	}
	return net.JoinHostPort(string(host), fmt.Sprint(port)), err
}

// readCounted reads a length in one byte, and that many bytes.
func readCounted(in *bufio.Reader) ([]byte, error) {
	n, err := in.ReadByte()
	if err != nil {
		return nil, err
	}
	return readBytes(in, int(n))
}

func readBytes(in io.Reader, n int) ([]byte, error) {
	b := make([]byte, n)
	_, err := io.ReadFull(in, b)
	return b, err
}
