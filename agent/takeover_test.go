package agent

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// A new agent is measured against the old one, so a node that had a problem before can be upgraded.
func TestHealthLacks(t *testing.T) {
	well := health{Member: true, Session: true, Raft: true, Mesh: true}
	for want, change := range map[string]func(*health){
		"no session":        func(h *health) { h.Session = false },
		"not an active":     func(h *health) { h.Member = false },
		"finds no leader":   func(h *health) { h.Raft = false },
		"reaches no other":  func(h *health) { h.Mesh = false },
		"publish port 80: ": func(h *health) { h.PortErrors = map[string]string{"80/tcp": "port 80: in use"} },
	} {
		ill := well
		change(&ill)
		if got := ill.lacks(well); !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
		if got := ill.lacks(ill) + well.lacks(ill); got != "" {
			t.Errorf("%s before the upgrade: %q", want, got)
		}
	}
}

// If the last node reported its new level on trial, the swarm would refuse the old program that it may go back to.
func TestLevelOnTrial(t *testing.T) {
	trial := &takeover{Level: state.Level - 1, judged: make(chan struct{})}
	if got := trial.level(); got != state.Level-1 {
		t.Errorf("on trial: %d", got)
	}
	close(trial.judged)
	if got := trial.level(); got != state.Level {
		t.Errorf("after it: %d", got)
	}
}

// An agent that comes back hears of the failure before it has opened its ports. If it released the inherited sockets
// then, their clients would be refused.
func TestSocketsStayOnTheWayBack(t *testing.T) {
	for name, c := range map[string]struct {
		failure string
		before  health
		want    time.Duration
	}{
		"after its trial":     {"", health{Member: true}, 0},
		"back, healthy":       {"killed", health{}, trialTime},
		"back, never healthy": {"killed", health{Member: true}, settleTime},
	} {
		t.Run(name, func(t *testing.T) {
			file, err := os.Open(os.DevNull)
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			fd, err := handover.Dup(file)
			if err != nil {
				t.Fatal(err)
			}
			bubbletest.Test(t, func(t *testing.T) {
				events := make(chan parent.Event)
				d := &daemon{sockets: new(handover.Sockets)}
				d.cfg.Logger, d.cfg.Parent = slog.New(slog.DiscardHandler), &parent.Client{Next: true, Events: events}
				d.upgrader = newUpgrader(d)
				over := &takeover{listeners: []int{fd}, judged: make(chan struct{})}
				over.Health, over.Sockets = c.before, []string{"udp :53"}
				if err := d.inherit(over); err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go d.upgrader.run(ctx)
				began := time.Now()
				events <- parent.Event{Failure: c.failure}
				for synctest.Wait(); d.sockets.Shared("udp", ":53") && time.Since(began) < time.Hour; synctest.Wait() {
					<-time.After(parent.Heartbeat)
				}
				if got := time.Since(began); got != c.want || d.upgrader.isBusy() {
					t.Errorf("released after %v, want %v; busy: %v", got, c.want, d.upgrader.isBusy())
				}
			})
		})
	}
}

func TestCheckSuccessor(t *testing.T) {
	dir := t.TempDir()
	if err := (config.Stored{Level: state.Level}).Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := checkSuccessor(binary.Version{Level: state.Level, Handover: parent.Protocol}, dir); err != nil {
		t.Error(err)
	}
	for want, v := range map[string]binary.Version{
		"restart the node": {Level: state.Level},
		"too old":          {Level: state.Level - 1, Handover: parent.Protocol},
	} {
		if err := checkSuccessor(v, dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", v, err)
		}
	}
}
