package dataplane

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
)

func TestCannotConnectNow(t *testing.T) {
	message := func(kind, body string) string {
		return kind + string(binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))) + body
	}
	for name, c := range map[string]struct {
		answer string
		want   bool
	}{
		"it is starting up":      {message("E", "SFATAL\x00C57P03\x00Mstarting up\x00\x00"), true},
		"it asks for a password": {message("R", "\x00\x00\x00\x0aSCRAM-SHA-256\x00\x00"), false},
		"it has no such user":    {message("E", "SFATAL\x00C28000\x00Mno such role\x00\x00"), false},
		"it hangs up":            {"", false},
		"it is another server":   {"ERROR unknown command\r\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := net.Pipe()
			var serving sync.WaitGroup
			defer serving.Wait()
			defer client.Close()
			serving.Go(func() {
				defer server.Close()
				var length uint32
				_ = binary.Read(server, binary.BigEndian, &length)
				_, _ = io.CopyN(io.Discard, server, int64(length)-4)
				_, _ = io.WriteString(server, c.answer)
			})

			if got := cannotConnectNow(client); got != c.want {
				t.Errorf("cannotConnectNow() = %v, want %v", got, c.want)
			}
		})
	}
}
