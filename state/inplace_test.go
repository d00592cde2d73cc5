package state

import (
	"regexp"
	"strings"
	"testing"
)

func TestPathVolume(t *testing.T) {
	// Snapshots are stored under this name, so it never changes.
	if got, want := PathVolume("/srv/shop/data/"), "path-data-85208f917e"; got != want {
		t.Errorf("PathVolume = %q, want %q", got, want)
	}

	valid := regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,63}$`)
	seen := map[string]bool{}
	for _, at := range []string{"/", "/a/data", "/b/data", "/my files/ü@x", "/" + strings.Repeat("x", 300)} {
		name := PathVolume(at)
		if !valid.MatchString(name) || seen[name] {
			t.Errorf("PathVolume(%q) = %q, want a valid name of its own", at, name)
		}
		seen[name] = true
	}
}

func TestMemberAt(t *testing.T) {
	s := &VolumeSet{Volumes: []string{"app"}, Paths: map[string]string{"app": "/srv/app"}}

	for _, c := range []struct{ at, volume, rest string }{
		{"/srv/app", "app", "."}, {"/srv/app/data/pg", "app", "data/pg"}, {"/srv/apple", "", ""}, {"/srv", "", ""},
	} {
		if volume, rest := s.MemberAt(c.at); volume != c.volume || rest != c.rest {
			t.Errorf("MemberAt(%q) = %q, %q, want %q, %q", c.at, volume, rest, c.volume, c.rest)
		}
	}
}

func TestSplitVolumeRef(t *testing.T) {
	for _, c := range []struct{ ref, volume, node string }{
		{"data", "data", ""}, {"data@a", "data", "a"}, {"/home/me@corp/data", "/home/me@corp/data", ""},
		{"/srv/x@y@a", "/srv/x@y", "a"},
	} {
		if volume, node := SplitVolumeRef(c.ref); volume != c.volume || node != c.node {
			t.Errorf("SplitVolumeRef(%q) = %q, %q, want %q, %q", c.ref, volume, node, c.volume, c.node)
		}
	}
}
