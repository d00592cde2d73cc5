package stack

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// A service that keeps a route until it has moved must not have two default hosts meanwhile.
func TestDefaultMovesBesideARoute(t *testing.T) {
	plan := planOver(t, loadServices(t, "a: {image: a, x-web: 'new.test:80,default'}, "+
		"b: {image: a, depends_on: [a], x-web: 'old.test:80'}"), "a: {image: a, x-web: 'old.test:80,default'}")
	d := plan.request().Deploy("s")
	if err := deploy.Plan(d, plan.view()); err != nil {
		t.Fatal(err)
	}
	if got := *d.Run.Steps[0].Sites; got != "new.test:80,default old.test:80" {
		t.Error(got)
	}
}

func TestSiteLosses(t *testing.T) {
	sites := func(label string) []sitespec.Site { return state.SitesOf(map[string]string{state.LabelWeb: label}) }
	const shop, admin = "a.test:80 ", "a.test/admin:80,auth=users "
	for _, c := range []struct{ before, after, want string }{
		{shop + admin, shop + admin, ""},
		{shop, "a.test:8080,log", ""},
		{admin, "a.test/admin:80,auth=others", ""},
		{shop, "a.test:80,http", "HTTPS from a.test;"},
		{shop, "b.test:80", "the site a.test; to keep it, list a.test:80 under x-web"},
		{admin, "a.test/adm:80", "the site a.test/admin;"},
		{admin, "a.test:80,auth=users", "the site a.test/admin;"},
		{shop + " a.test/m,status=404", shop, "the fixed status of a.test/m;"},
		{admin, "a.test/admin,status=404", ""},
		{"a.test:80,rate=9/m", shop, "the rate limit of a.test;"},
		{"a.test:80,rate=9/m", "a.test:80,rate=99/m", ""},
	} {
		var got []string
		for _, l := range siteLosses(sites(c.before), sites(c.after)) {
			got = append(got, l.what+"; to keep it, "+l.remedy)
		}
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%s to %s: %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

// TestRefusalPlace: the line depends on a refusal's route and option, and not on its words.
func TestRefusalPlace(t *testing.T) {
	s := &loadServices(t, `a: {image: a, x-web: [
    "a.test:80",
    {host: b.test, port: 80,
      default: true}]}`).Services[0]
	for name, c := range map[string]struct {
		refusal api.Refusal
		want    string
	}{
		"a site":                   {api.Refusal{Route: "a.test"}, ":2: "},
		"an option":                {api.Refusal{Route: "b.test", Option: "default"}, ":4: "},
		"an option without a line": {api.Refusal{Route: "b.test", Option: "later"}, ":3: "},
		"only a message":           {api.Refusal{Message: "site b.test cannot have the option default"}, ":1: "},
	} {
		if got := refusalPlace(s, c.refusal); !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
