package sitespec

import (
	"strings"
	"testing"
)

func TestNormalize(t *testing.T) {
	for name, c := range map[string]struct{ typed, want, refusal string }{
		"spaces":            {typed: " a.test:80 , hsts,\tallow=::1\n", want: "a.test:80,hsts,allow=::1/128"},
		"in quotes":         {typed: `a.test:80, header="X:a, b", log`, want: `a.test:80,log,header="X:a, b"`},
		"a header's script": {typed: "a.test:80,header=X:Köln", want: "a.test:80,header=X:Köln"},
		"a domain":          {typed: "Bücher.example/x:80", want: "xn--bcher-kva.example/x:80"},
		"a wildcard":        {typed: "*.例え。テスト:80", want: "*.xn--r8jz45g.xn--zckzah:80"},
		"a sharp s":         {typed: "faß.example:80", want: "xn--fa-hia.example:80"},
		"a redirect":        {typed: "a.test, redirect=bücher.example", want: "a.test,redirect=xn--bcher-kva.example"},
		"a login": {
			typed: "a.test:80,auth-url=https://bücher.example/x",
			want:  "a.test:80,auth-url=https://xn--bcher-kva.example/x",
		},

		"the rest of a header": {typed: "a.test:80,header=Cache-Control:no-cache, public", refusal: "double quotes"},
		"an empty option":      {typed: "a.test:80, ,hsts", refusal: "unknown option"},
		"a path":               {typed: "a.test/bücher:80", refusal: "the path is a prefix"},
		"a space in a domain":  {typed: "bü cher.example:80", refusal: "a host name has"},
		"a wide slash":         {typed: "bücher.example／x:80", refusal: "a host name has"},
		"a long label":         {typed: strings.Repeat("ü", 60) + ".example:80", refusal: "a host name has"},
		"not UTF-8":            {typed: "b\xfccher.example:80", refusal: "a host name has"},
	} {
		site, err := ParseSite(Normalize(c.typed))
		switch {
		case c.refusal == "" && (err != nil || site.String() != c.want):
			t.Errorf("%s: %q is the site %q (%v), want %q", name, c.typed, site, err, c.want)
		case c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)):
			t.Errorf("%s: the error of %q is %v, want %q", name, c.typed, err, c.refusal)
		}
	}
}

// Managers of the last release read the label too, so it may not have a domain that they would refuse.
func TestLabelsHaveOnlyASCIIDomains(t *testing.T) {
	for _, label := range []string{"bücher.example:80", "a.test,redirect=bücher.example"} {
		if _, err := ParseSites(label); err == nil {
			t.Errorf("the label %q is accepted", label)
		}
	}
}
