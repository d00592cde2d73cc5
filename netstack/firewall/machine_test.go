package firewall

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestCheckMachine(t *testing.T) {
	const (
		own    = "198.51.100.1:5432 172.17.0.1:5432 [2001:db8:1::1]:5432 [64:ff9b::198.51.100.1]:5432 10.8.0.7:5432"
		always = "198.51.100.9:5432 172.17.0.2:5432 198.51.100.1:8080 172.17.0.1:53 172.17.0.1:0 "
	)
	for name, c := range map[string]struct {
		rule             MachineRule
		allowed, refused string
	}{
		"nothing":         {refused: own},
		"host-gateway":    {rule: MachineRule{Hosts: []string{"host-gateway"}}, allowed: own},
		"an own address":  {rule: MachineRule{Hosts: []string{"172.17.0.1"}}, allowed: own},
		"another address": {rule: MachineRule{Hosts: []string{"198.51.100.9"}}, refused: own},
		"public":          {rule: MachineRule{List: list("public")}, refused: own},
		"a subnet": {
			rule:    MachineRule{List: list("172.17.0.0/16:5432")},
			allowed: "172.17.0.1:5432", refused: "172.17.0.1:22 198.51.100.1:5432",
		},
		"a name": {
			rule:    MachineRule{List: list("db.example.com,hosts.example.com")},
			allowed: "198.51.100.1:5432", refused: "172.17.0.1:5432",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := testFirewall()
			w.SetServed(func(_ string, to netip.AddrPort) bool { return to.Port() == 8080 })
			f := w.Open(Task{Hosts: []string{"172.17.0.1 hosts.example.com"}})
			learn(f, "db.example.com", "198.51.100.1")

			for closed, lacking := range map[bool]MachineVerdict{true: MachineRefused, false: MachineStillOpen} {
				c.rule.Closed = closed
				f.SetMachine(c.rule)
				verdicts := map[string]MachineVerdict{always + c.allowed: MachineAllowed, c.refused: lacking}
				for texts, want := range verdicts {
					for text := range strings.FieldsSeq(texts) {
						if got := f.CheckMachine("tcp", to(text)); got != want {
							t.Errorf("%s, closed %t: got the verdict %d, want %d", text, closed, got, want)
						}
					}
				}
			}
		})
	}
}

func TestMachineIsClosedWithoutItsAddresses(t *testing.T) {
	w := testFirewall()
	w.interfaceAddrs = func() ([]net.Addr, error) { return nil, errors.New("no netlink") }

	f := w.Open(Task{Machine: MachineRule{Closed: true}})
	if got := f.CheckMachine("tcp", to("127.0.0.1:5432")); got != MachineRefused {
		t.Errorf("got the verdict %d, want a refusal", got)
	}
}

// Every Linux has a routed range that no interface lists: all of 127.0.0.0/8.
func TestRoutedRangesAreTheMachine(t *testing.T) {
	f := New(slog.New(slog.DiscardHandler)).Open(Task{Machine: MachineRule{Closed: true}})

	verdicts := map[string]MachineVerdict{"127.9.9.9:5432": MachineRefused, "203.0.113.77:5432": MachineAllowed}
	for text, want := range verdicts {
		if got := f.CheckMachine("udp", to(text)); got != want {
			t.Errorf("%s: got the verdict %d, want %d", text, got, want)
		}
	}
}

func TestSitesSeeTheTask(t *testing.T) {
	w := testFirewall()
	w.SetNodes(map[netip.Addr]bool{to("10.0.0.9:1").To.Addr(): true, to("198.51.100.9:1").To.Addr(): true})
	w.SetServed(func(_ string, to netip.AddrPort) bool { return to.Port() == 443 })
	closed, open := w.Open(Task{Machine: MachineRule{Closed: true}}), w.Open(Task{})

	for text, want := range map[string]bool{
		"172.17.0.1:443": true, "10.0.0.9:443": true,
		"172.17.0.1:80": false, "10.0.0.9:80": false, "10.0.0.8:443": false, "198.51.100.9:443": false,
	} {
		if got := closed.ReachesSitesAt(to(text)); got != want {
			t.Errorf("%s: got %t, want %t", text, got, want)
		}
		if open.ReachesSitesAt(to(text)) {
			t.Errorf("%s: a task of an older service has changed its path", text)
		}
	}
}

func TestMachineRecordsAreSettled(t *testing.T) {
	closed, next := MachineRule{Closed: true, Version: 3}, MachineRule{Closed: true, Version: 4}
	for name, c := range map[string]struct {
		verdict MachineVerdict
		newest  *MachineRule
		age     time.Duration
		stays   bool
	}{
		"refused":                {verdict: MachineRefused, newest: &closed, stays: true},
		"the task is gone":       {verdict: MachineRefused, stays: true},
		"refused long ago":       {verdict: MachineRefused, newest: &closed, age: 24 * time.Hour, stays: true},
		"deployed since":         {verdict: MachineRefused, newest: &next, age: time.Hour},
		"undone just now":        {verdict: MachineRefused, newest: &next, stays: true},
		"moved long ago":         {verdict: MachineRefused, age: time.Hour},
		"the line was added":     {verdict: MachineRefused, newest: &MachineRule{Hosts: []string{"172.17.0.1"}}},
		"a pool that is open":    {verdict: MachineStillOpen, newest: &MachineRule{}, age: time.Hour, stays: true},
		"closed since":           {verdict: MachineStillOpen, newest: &closed},
		"open, and moved before": {verdict: MachineStillOpen, age: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				w := testFirewall()
				w.Open(Task{ServiceID: "s", Machine: closed}).RecordMachine("tcp", to("172.17.0.1:5432"), c.verdict)
				w.ForgetAllowed("s", nil)
				newest := map[string]MachineRule{}
				if c.newest != nil {
					newest["s"] = *c.newest
				}

				<-time.After(c.age)
				w.SettleMachine(newest)
				if got := w.MachinePorts(); (len(got) == 1) != c.stays {
					t.Errorf("got %v, want that the record stays: %t", got, c.stays)
				}
			})
		})
	}
}

func TestPortScanHidesNoService(t *testing.T) {
	w := testFirewall()
	for _, text := range []string{"172.17.0.1:1", "198.51.100.1:1", "172.17.0.1:2"} {
		w.Open(Task{ServiceID: "a"}).RecordMachine("tcp", to(text), MachineRefused)
	}
	w.Open(Task{ServiceID: "b"}).RecordMachine("tcp", to("172.17.0.1:5432"), MachineRefused)

	want := []MachinePort{
		{Service: "a", Protocol: "tcp", Port: 1},
		{Service: "b", Protocol: "tcp", Port: 5432},
		{Service: "a", Protocol: "tcp", Port: 2},
	}
	if got := w.MachinePorts(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStandaloneRefusalIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	w := testFirewall()
	w.log = slog.New(slog.NewTextHandler(&log, nil))

	for _, f := range []*Filter{w.Open(Task{}), w.Open(Task{ServiceID: "web"})} {
		f.RecordMachine("tcp", to("172.17.0.1:22"), MachineStillOpen)
		f.RecordMachine("tcp", to("172.17.0.1:5432"), MachineRefused)
		f.RecordMachine("tcp", to("172.17.0.1:5432"), MachineRefused)
	}
	if strings.Count(log.String(), "--add-host") != 1 || !strings.Contains(log.String(), "port=5432") {
		t.Errorf("want one line with the port and the flag, got:\n%s", &log)
	}
}
