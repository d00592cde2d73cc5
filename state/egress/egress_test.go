package egress

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

var canonical = map[string]string{
	"none":                            "none",
	" public , PUBLIC:443,public":     "public,public:443",
	"API.Example.com.:443":            "api.example.com:443",
	"*.example.net,*.lan:8000-8100":   "*.example.net,*.lan:8000-8100",
	"_mongodb._tcp.example.net":       "_mongodb._tcp.example.net",
	"192.0.2.0/24:5432,192.0.2.1/32":  "192.0.2.0/24:5432,192.0.2.1",
	"2001:DB8::1,[2001:db8::2]":       "2001:db8::1,2001:db8::2",
	"[2001:db8::1]:53-53":             "[2001:db8::1]:53",
	"2001:db8::/32:443,[fd00::/8]:22": "[2001:db8::/32]:443,[fd00::/8]:22",
}

var mistakes = map[string]string{
	"":                        "write none",
	"public,":                 `entry "": write public, a name`,
	"none,public":             "an empty list",
	"192.168.1.*":             "as a subnet",
	"pubilc":                  "a full name",
	"db:5432":                 "need no entry",
	"https://example.com":     "instead of a URL",
	"example.com/path":        "write public, a name",
	"*":                       "a wildcard",
	"api.*.example.com":       "a wildcard",
	"*example.com":            "a wildcard",
	"bücher.example":          "xn--",
	"a b.example":             "write public, a name",
	"192.0.2.300":             "write public, a name",
	"192.0.2.1.":              "write public, a name",
	"192.0.2.7/24":            "192.0.2.0/24 for the subnet, or 192.0.2.7 for",
	"::ffff:192.0.2.1":        "as 192.0.2.1",
	"fe80::1%eth0":            "write public, a name",
	"[2001:db8::1":            "write public, a name",
	"example.com:":            "a port from 1",
	"example.com:0":           "a port from 1",
	"example.com:65536":       "a port from 1",
	"example.com:90-80":       "a port from 1",
	"192.0.2.0/24:53/udp":     "both TCP and UDP",
	strings.Repeat("a.", 128): "write public, a name",
}

func mustParse(t *testing.T, value string) *List {
	t.Helper()
	l, err := Parse(value)
	if err != nil {
		t.Fatalf("%q: %v", value, err)
	}
	return l
}

func TestParse(t *testing.T) {
	for value, want := range canonical {
		if got := mustParse(t, value).String(); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
	for value, want := range mistakes {
		if _, err := Parse(value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", value, err, want)
		}
		if got := In(map[string]string{Label: value}).String(); got != None {
			t.Errorf("the stored value %q allows %q", value, got)
		}
	}
	long := Public
	for port := 1; port < MaxEntries; port++ {
		long += fmt.Sprint(",public:", port)
	}
	mustParse(t, long+",public")
	if _, err := Parse(long + ",example.com"); err == nil {
		t.Error("a list above the limit was accepted")
	}
}

func FuzzParse(f *testing.F) {
	for _, values := range []map[string]string{canonical, mistakes} {
		for value := range values {
			f.Add(value)
		}
	}
	f.Fuzz(func(t *testing.T, value string) {
		if l, err := Parse(value); err == nil && !mustParse(t, l.String()).Equal(l) {
			t.Errorf("%q changes when it is stored as %q", value, l)
		}
	})
}

func target(text string) Target {
	to := netip.MustParseAddrPort(text)
	return Target{Addr: to.Addr(), Port: to.Port(), Public: IsPublic(to.Addr())}
}

func TestAllows(t *testing.T) {
	for _, c := range []struct {
		list, name, to string
		want, confined bool
	}{
		{"", "", "10.0.0.1:22", true, false},
		{"", "", "192.0.2.1:22", true, true},
		{"none", "example.com", "192.0.2.1:443", false, false},
		{"public", "", "[2001:db8::1]:443", true, true},
		{"public", "example.com", "10.0.0.1:443", false, false},
		{"public:443", "", "192.0.2.1:80", false, false},
		{"public:443", "", "192.0.2.1:0", true, true},
		{"10.0.0.0/8:80-90", "", "10.1.2.3:90", true, false},
		{"10.0.0.0/8:80-90", "", "[::ffff:10.1.2.3]:80", true, false},
		{"10.0.0.0/8:80-90", "", "10.1.2.3:91", false, false},
		{"10.0.0.0/8:80-90", "", "192.0.2.1:80", false, false},
		{"0.0.0.0/0", "", "[2001:db8::1]:80", false, false},
		{"example.com:443", "", "192.0.2.1:443", false, false},
		{"example.com:443", "Example.COM.", "192.0.2.1:443", true, true},
		{"example.com:443", "example.com", "10.0.0.1:443", true, false},
		{"example.com:443,example.net:80", "example.com", "192.0.2.1:80", false, false},
		{"example.com", "www.example.com", "192.0.2.1:80", false, false},
		{"*.example.com", "a.b.Example.com.", "192.0.2.1:80", true, true},
		{"*.example.com", "example.com", "192.0.2.1:80", false, false},
		{"*.example.com", "badexample.com", "192.0.2.1:80", false, false},
		{"*.example.com", `bad\.example.com`, "192.0.2.1:80", false, false},
	} {
		var l *List
		if c.list != "" {
			l = mustParse(t, c.list)
		}
		to := target(c.to)
		allows := func(l *List) bool { return l.Allows(to) || l.AllowsAs(c.name, to) }
		if got, confined := allows(l), allows(l.PublicOnly()); got != c.want || confined != c.confined {
			t.Errorf("%+v: got %v, and %v when confined", c, got, confined)
		}
		if n := testing.AllocsPerRun(1, func() { allows(l); IsPublic(to.Addr) }); n > 0 {
			t.Errorf("%+v: %v allocations", c, n)
		}
	}
}

func TestResolves(t *testing.T) {
	for value, want := range map[string]bool{
		"none": false, "192.0.2.0/24": false, "example.com": false,
		"public:443": true, "0.0.0.0/0": true, "*.example.com:443": true,
	} {
		if got := mustParse(t, value).Resolves("api.example.com."); got != want {
			t.Errorf("%s: got %v", value, got)
		}
	}
}

func TestIsPublic(t *testing.T) {
	for want, addrs := range map[bool]string{
		true: "192.0.2.1 ::ffff:192.0.2.1 2001:db8::1 64:ff9b::192.0.2.1 2002:c000:201::1",
		false: "10.0.0.1 127.0.0.1 169.254.169.254 100.64.0.1 0.1.2.3 198.19.0.1 240.0.0.1 224.0.0.1 168.63.129.16 " +
			":: ::1 fd00::1 fe80::1 fec0::1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1 64:ff9b:1::1 2002:a00:1::1",
	} {
		for addr := range strings.FieldsSeq(addrs) {
			if got := IsPublic(netip.MustParseAddr(addr)); got != want {
				t.Errorf("%s: got %v", addr, got)
			}
		}
	}
}
