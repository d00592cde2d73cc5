package agent

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/config"
)

// Every release has stored the default of 1 s among the flags. It must adapt nevertheless.
func TestOnlyTheDefaultElectionTimeoutAdapts(t *testing.T) {
	for flag, want := range map[time.Duration]time.Duration{0: 0, time.Second: 0, 5 * time.Second: 5 * time.Second} {
		flags := config.Flags{ListenAddr: "127.0.0.1", ElectionTimeout: flag}
		s, err := config.NewSettings(config.Config{DataDir: "/d", Socket: "/s", Flags: flags})
		if err != nil {
			t.Fatal(err)
		}
		if got := fixedElectionTimeout(s.ElectionTimeout); got != want {
			t.Errorf("with the flag %s, raft gets %s, want %s", flag, got, want)
		}
	}
}
