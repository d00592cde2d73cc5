package helpersock

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// longDir returns a directory whose path does not fit into the address of a socket.
func longDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 200))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestHelperConnects(t *testing.T) {
	for _, network := range []string{"unix", "unixpacket"} {
		t.Run(network, func(t *testing.T) {
			socket, dir := Socket{Network: network, File: "helper.sock"}, longDir(t)
			conn, err := socket.Accept(t.Context(), dir, func() error {
				helper, err := socket.Dial(dir)
				if err != nil {
					return err
				}
				_, err = io.WriteString(helper, "hello")
				return errors.Join(err, helper.Close())
			})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if got, err := io.ReadAll(conn); string(got) != "hello" || err != nil {
				t.Errorf("read %q: %v", got, err)
			}
			if left, _ := os.ReadDir(dir); len(left) > 0 {
				t.Errorf("the directory still has %v", left)
			}
		})
	}
}

func TestAcceptGivesUp(t *testing.T) {
	socket, why := Socket{Network: "unix", File: "helper.sock"}, errors.New("why")
	if _, err := socket.Accept(t.Context(), longDir(t), func() error { return why }); !errors.Is(err, why) {
		t.Errorf("after a failed start: %v", err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	if _, err := socket.Accept(ctx, longDir(t), func() error { cancel(why); return nil }); !errors.Is(err, why) {
		t.Errorf("after the end of the context: %v", err)
	}
}
