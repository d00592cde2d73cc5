package service

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestChangeHosts(t *testing.T) {
	old := []string{"127.0.0.2 host3 host1 host2 host4", "127.0.0.1 host1 host4", "127.0.0.3 host1", "127.0.0.1 host1"}
	for _, c := range []struct {
		name        string
		add, remove []string
		want        []string
	}{
		{"by name", nil, []string{"host1"}, []string{"127.0.0.2 host3 host2 host4", "127.0.0.1 host4"}},
		{"by name and address", nil, []string{"host1:127.0.0.1"}, []string{"127.0.0.2 host3 host1 host2 host4",
			"127.0.0.1 host4", "127.0.0.3 host1"}},
		{"add once", []string{"a:::1", "a:::1"}, []string{"host1", "host2", "host3", "host4"}, []string{"::1 a"}},
	} {
		if diff := cmp.Diff(c.want, changeHosts(old, c.add, c.remove)); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
	}
}

func TestChangeCapabilities(t *testing.T) {
	for _, c := range []struct {
		name                                              string
		added, dropped, add, drop, wantAdded, wantDropped string
	}{
		{"add", "", "", "net_raw", "", "CAP_NET_RAW", ""},
		{"add takes a drop back", "", "CAP_NET_RAW", "net_raw", "", "", ""},
		{"drop takes an add back", "CAP_NET_RAW", "", "", "net_raw", "", ""},
		{"add wins", "", "", "chown", "chown", "CAP_CHOWN", ""},
		{"all", "", "", "", "all", "", "ALL"},
		{"reset", "CAP_CHOWN", "", "reset net_raw", "", "CAP_NET_RAW", ""},
	} {
		added, dropped := changeCapabilities(strings.Fields(c.added), strings.Fields(c.dropped), strings.Fields(c.add),
			strings.Fields(c.drop))
		if strings.Join(added, " ") != c.wantAdded || strings.Join(dropped, " ") != c.wantDropped {
			t.Errorf("%s: added %v, dropped %v", c.name, added, dropped)
		}
	}
}
