package siteguard

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// parse reads services such as "web: a.test:80 a.test/x:80; other/api: a.test/api:80". Their stack is s, unless the
// name begins with another.
func parse(t *testing.T, text string) Swarm {
	t.Helper()
	sw := Swarm{Services: map[string]Service{}}
	for line := range strings.SplitSeq(text, "; ") {
		name, label, _ := strings.Cut(line, ": ")
		sites, err := sitespec.ParseSites(label)
		if err != nil {
			t.Fatal(err)
		}

		stack, _, hasStack := strings.Cut(name, "/")
		if !hasStack {
			stack = "s"
		}
		sw.Services[name] = Service{ID: name, Stack: stack, Sites: sites}
	}
	return sw
}

func format(sw Swarm) string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(sw.Services)) {
		lines = append(lines, name+": "+sitespec.FormatSites(sw.Services[name].Sites))
	}
	return strings.Join(lines, "; ")
}

// TestInheritance checks the guards of the site with the path /x.
func TestInheritance(t *testing.T) {
	const sso = "web: a.test:80,auth-url=http://login:90,allow=::1; "
	for name, c := range map[string]struct{ sites, want string }{
		"from another stack": {"web: a.test:80,auth=u; other/api: a.test/x:80", "auth a.test"},
		"each from the closest": {
			"web: a.test:80,auth=u,allow=::1 a.test/b:80,auth=v a.test/b/x:80", "allow a.test, auth a.test/b",
		},
		"beside its own":       {"web: a.test:80,allow=::1 a.test/x:80,auth=u", "allow a.test, auth a.test/x"},
		"whole segments":       {"web: a.test/b:80,auth=u a.test/bb/x:80", ""},
		"public":               {"web: a.test:80,allow=::1 a.test/x:80,auth=u,public", "auth a.test/x"},
		"passive":              {"web: a.test:80,auth=u a.test/x:80,passive", "auth a.test"},
		"below public":         {"web: a.test:80,auth=u a.test/b:80,public a.test/b/x:80", ""},
		"below a fixed status": {"web: a.test:80,auth=u a.test/b,status=404 a.test/b/x:80", "auth a.test"},
		"a redirect":           {"web: a.test:80,auth=u,allow=::1 a.test/x,redirect=b.test", "allow a.test"},
		"from a wildcard":      {"web: *.a.test:80,auth=u b.a.test/x:80", "auth *.a.test"},
		"not past its host":    {"web: *.a.test:80,auth=u b.a.test:80 b.a.test/x:80", ""},
		"not from a standby":   {"web: a.test:80 a.test/x:80; next: a.test:80,auth=u,standby", ""},
		"the login":            {sso + "login: a.test/x:90", "allow a.test"},
		"beside the login":     {sso + "login: b.test:90 a.test/x:91", "allow a.test, auth-url a.test"},
		"its own login":        {"web: a.test:80,auth-url=http://web a.test/x:80", "auth-url a.test"},
	} {
		var got []string
		for route, r := range parse(t, c.sites).Routes() {
			for option, from := range r.Sources() {
				if strings.HasSuffix(route, "/x") {
					got = append(got, option+" "+from)
				}
			}
		}

		slices.Sort(got)
		if text := strings.Join(got, ", "); text != c.want {
			t.Errorf("%s: the guards are %q, want %q", name, text, c.want)
		}
	}
}

func TestLosses(t *testing.T) {
	const root, admin = "web: a.test:80,auth=u", "web: a.test:80 a.test/admin:80,auth=u"
	for name, c := range map[string]struct{ before, after, want string }{
		"a dropped option": {root, "web: a.test:80,log", "site a.test would lose auth: keep that, or remove it on " +
			"purpose with the option public, as in `a.test:80,log,public`"},
		"a private domain": {"web: a.internal:80,auth=u", "web: a.internal:80", "allow=fc00::/7,public`. That keeps " +
			"it private; without allow, public also opens it to the internet"},
		"on purpose":         {root, "web: a.test:80,public", ""},
		"other users":        {root, "web: a.test:80,auth=v", ""},
		"another kind":       {root, "web: a.test:80,allow=::1", "would lose auth"},
		"a removed site":     {root, "web: b.test:80", ""},
		"a fixed status":     {root, "web: a.test,status=503", ""},
		"a new path":         {root, root + "; api: a.test/api:80", ""},
		"a passive path":     {root, root + " a.test/up:80,passive", ""},
		"no longer passive":  {root + " a.test/up:80,passive", root, ""},
		"passive for auth":   {admin, "web: a.test:80 a.test/admin:80,passive", "would lose auth"},
		"a moved route":      {root, "next: a.test:80", "a.test would lose auth"},
		"a standby":          {root + "; next: a.test:80,standby", "next: a.test:80,standby", "would lose auth"},
		"the site above":     {root + "; api: a.test/api:80", "api: a.test/api:80", "which it has from a.test"},
		"a public one":       {root + " a.test/api:80", "web: a.test:80,public a.test/api:80", "a.test/api of service"},
		"a removed path":     {admin, "web: a.test:80", "open it with the site `a.test/admin:80,public`"},
		"below a new public": {admin, "web: a.test:80,public", ""},
		"below an old public": {
			"web: a.test:80,public a.test/admin:80,auth=u", "web: a.test:80,public", "a.test/admin would lose",
		},
		"to the default":           {"web: a.test:80,auth=u b.test:80,default", "web: b.test:80,default", "lose auth"},
		"a wildcard's host":        {"web: *.a.test:80,auth=u", "web: *.a.test:80,auth=u b.a.test:80", "lose auth"},
		"a host of another":        {"web: *.a.test:80,auth=u", "web: *.a.test:80,auth=u; www: www.a.test:80", ""},
		"a redirect to its alias":  {root, "web: a.test,redirect=b.test b.test:80", "a.test would lose auth"},
		"a renamed domain":         {root, "web: a.test,redirect=b.test b.test:80,auth=u", ""},
		"a redirect to a stranger": {root, "web: a.test,redirect=b.test", ""},
		"a path to the login": {
			"web: a.test:80,auth-url=http://login; login: b.test:80",
			"web: a.test:80,auth-url=http://login; login: a.test/oauth2:80", "",
		},
	} {
		var got string
		for _, l := range Losses(parse(t, c.before), parse(t, c.after), Request) {
			got += l.Err().Error()
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: the refusal is %q, want %q", name, got, c.want)
		}
	}
}

func TestKeepInRollbacks(t *testing.T) {
	for name, c := range map[string]struct{ before, after, want string }{
		"not for the paths": {
			"web: a.test:80,auth=u a.test/x:80", "web: a.test:81 a.test/x:81", "web: a.test:81,auth=u a.test/x:81",
		},
		"an earlier public": {"web: a.test:80,auth=u", "web: a.test:80,public", "web: a.test:80,auth=u,public"},
		"HTTPS":             {"web: a.test:80,auth=u", "web: a.test:80,http", "web: a.test:80,auth=u"},
		"a removed path": {
			"web: a.test:80 a.test/x:80,auth=u", "web: a.test:81", "web: a.test:81 a.test/x:81,auth=u",
		},
		"a removed service": {"api: a.test/x:80; web: a.test:80,auth=u", "api: a.test/x:80", "api: a.test/x:80,auth=u"},
		"another stack's path": {
			"other/api: a.test/x:80; web: a.test:80,auth=u", "other/api: a.test/x:80; web: b.test:80",
			"other/api: a.test/x:80; web: b.test:80 a.test:80,auth=u",
		},
		"a webhook that returns": {
			"web: a.test:80,auth=u", "web: a.test:80,auth=u a.test/x:80,public",
			"web: a.test:80,auth=u a.test/x:80,public",
		},
	} {
		isOwn := func(service string) bool { return !strings.Contains(service, "/") }
		if got := format(Keep(parse(t, c.before), parse(t, c.after), Rollback, isOwn)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRestore(t *testing.T) {
	const now = "web: a.test:80,auth=u a.test/x:80,public"
	for name, c := range map[string]struct{ now, earlier, want string }{
		"a webhook":            {now, "web: a.test:80 a.test/x:80 a.test/x/y:80", now + " a.test/x/y:80"},
		"without its own site": {now, "web: a.test:80", now},
		"it was guarded":       {now, "web: a.test:80,auth=u a.test/x:80", "web: a.test:80,auth=u a.test/x:80"},
		"no guard is kept":     {"web: a.test:80 a.test/x:80,public", "web: a.test:80", "web: a.test:80"},
		"a guard below it": {
			now + " a.test/x/y:80,auth=u", "web: a.test:80 a.test/x:80", now + " a.test/x/y:80,auth=u,public",
		},
		"a private domain": {"web: a.internal:80", "web: a.internal:81,public", "web: a.internal:81"},
		"a private path": {
			"web: a.internal:80,public a.internal/x:80", "web: a.internal:81,public",
			"web: a.internal:81,public a.internal/x:81",
		},
	} {
		earlier := parse(t, c.earlier)
		if got := format(Restore(parse(t, c.now), earlier, earlier, func(string) bool { return true })); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRoutesToKeepOpen(t *testing.T) {
	old := parse(t, "web: a.test:80,auth=u a.test/own:80,auth=v a.test/ip:80,allow=::1 a.test/no,status=404 b.test:80 "+
		"b.test/x:80; api: a.test/api:80 a.internal:80 b.internal:80,auth=u *.localhost:80 a.home.arpa,redirect=a.test")

	want := []string{"*.localhost", "a.home.arpa", "a.internal", "a.test/api", "a.test/ip"}
	if got := old.RoutesToKeepOpen(); !slices.Equal(got, want) {
		t.Errorf("the open routes are %q, want %q", got, want)
	}
}

func TestOpenAfter(t *testing.T) {
	const root = "web: a.internal:80,auth=u"
	const open, public = root + " a.internal/x:80", root + " a.internal/x:80,public"
	for name, c := range map[string]struct {
		before, after string
		change        Change
		stays         bool
	}{
		"another change":        {open, open + " b.test:80", Request, true},
		"another service":       {open, root + "; api: a.internal/x:80", Step, true},
		"a guard":               {open, open + ",auth=u", Request, false},
		"public":                {open, public, Request, true},
		"public is removed":     {public, open, Request, false},
		"public is rolled back": {public, open, Rollback, true},
		"it is added again":     {root, open, Request, false},
		"it is restored":        {root, open, Rollback, true},
		"a first guard above":   {"web: a.internal:80 a.internal/x:80", open, Request, false},
	} {
		before := parse(t, c.before)
		before.Open = []string{"a.internal/x"}
		if got := OpenAfter(before, parse(t, c.after), c.change); (len(got) == 1) != c.stays {
			t.Errorf("%s: the open routes are %q, want the route to stay: %t", name, got, c.stays)
		}
	}
}
