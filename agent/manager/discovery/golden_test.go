package discovery

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// The messages between nodes keep their form.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "word", goldentest.JSON[managerAddrs]())
	goldentest.Check(t, "term", goldentest.JSON[termNote]())
	goldentest.CheckValue(t, "beacon", announced(t), []string{"192.0.2.7:2377", "192.0.2.8:2377"})
	goldentest.CheckWords(t, map[string]any{"2380": AnnouncePort, "2381": GossipPort})
}

// announced returns the announcement that a leader sends to a node without a session, up to its termNote.
func announced(t *testing.T) goldentest.Codec[[]string] {
	const note = `{"Term":7}`
	log := slog.New(slog.DiscardHandler)
	return goldentest.Codec[[]string]{
		Encode: func(managers []string) ([]byte, error) {
			silent := &state.Node{ID: "silent", Mesh: state.MeshIdentity{Addr: netip.MustParseAddr("100.127.0.3")}}
			store := state.New()
			if err := store.Apply(1, state.Batch{Ops: []state.Op{{Action: state.Create, Object: silent}}}); err != nil {
				return nil, err
			}
			said := make(chan []byte, 1)
			c := &Announcer{
				Store: store, Logger: log,
				HasSession: func(string) bool { return false },
				Managers:   func() []string { return managers },
				Term:       func() uint64 { return 7 },
				Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
					near, far := net.Pipe()
					go func() {
						defer far.Close()
						buf := make([]byte, maxAnnouncement)
						n, _ := far.Read(buf)
						said <- buf[:n]
					}()
					return near, nil
				},
			}
			c.round(t.Context(), time.Now())
			addrs, hasNote := bytes.CutSuffix(<-said, []byte(note))
			if !hasNote {
				return nil, fmt.Errorf("the announcement %s does not end with %s", addrs, note)
			}
			return addrs, nil
		},
		Decode: func(said []byte) ([]string, error) {
			near, far := net.Pipe()
			defer near.Close()
			go func() { _, _ = near.Write([]byte(string(said) + note)); near.Close() }()
			b := &Listener{IsManager: func(netip.Addr) bool { return true }, Announced: func() {}, Logger: log}
			err := b.receive(from{far, "100.127.0.1:9"})
			return b.Managers(), err
		},
	}
}
