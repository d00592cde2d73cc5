package feature

import (
	"testing"

	"github.com/containerd/errdefs"
)

var shields = &Feature{
	Since: 7, name: "a shield", instead: "use a fence", class: errdefs.ErrNotImplemented,
	SiteOptions: []string{"shield"},
}

func TestLookups(t *testing.T) {
	rows := table
	table = []*Feature{shields}
	t.Cleanup(func() { table = rows })

	for _, c := range []struct {
		name      string
		got, want *Feature
	}{
		{"a site option", OfSiteOption("shield"), shields},
		{"a released site option", OfSiteOption("auth"), Base},
	} {
		if c.got != c.want {
			t.Errorf("%s asks for %q, want %q", c.name, c.got, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	const want = "a shield needs meshswarm " + nextRelease + " on all nodes: upgrade them first (`meshswarm doctor` " +
		"names them), or use a fence"
	if err := shields.Check(6); !errdefs.IsNotImplemented(err) || err.Error() != want {
		t.Errorf("below its level: %v", err)
	}
	if err := shields.Check(7); err != nil {
		t.Errorf("at its level: %v", err)
	}
	if err := Base.Refusal(); !errdefs.IsInvalidArgument(err) {
		t.Errorf("%q lacks the default class", err)
	}
}
