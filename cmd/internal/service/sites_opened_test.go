package service

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestOpenedPaths(t *testing.T) {
	sites := func(label string) []state.Site { return state.SitesOf(map[string]string{state.LabelWeb: label}) }
	const guarded, login = "a.test:80,allow=::1 ", "a.test/login:80,rate=9/m"
	for _, c := range []struct{ before, after, want string }{
		{guarded, guarded + login, "a.test/login does not inherit the allow list of a.test:"},
		{"", guarded + login, "a.test/login does not inherit the allow list of a.test:"},
		{"", "a.test:80 a.test/a:80,auth=u a.test/a/b:80", "a.test/a/b does not inherit the password of a.test/a:"},
		{guarded + login, guarded + login, ""},
		{guarded, guarded + login + ",allow=::1", ""},
		{guarded, guarded + "b.test/login:80", ""},
		{guarded, guarded + "a.test/old,redirect=b.test", ""},
		{"", "a.test,status=404 " + login, ""},
	} {
		got := OpenedPaths(sites(c.before), sites(c.after))
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%s to %s: %q, want %q", c.before, c.after, got, c.want)
		}
	}
}
