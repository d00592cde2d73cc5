package userns

import (
	"fmt"
	"testing"
)

func TestOutside(t *testing.T) {
	usual := Map{{HostID: 1000, Size: 1}, {ContainerID: 1, HostID: 100000, Size: 65536}}
	directory := Map{{HostID: 1500000, Size: 1}, usual[1]} // an account from LDAP
	for _, c := range []struct{ name, got, want string }{
		{"fit", fmt.Sprint(usual.Fit(65534), usual.Fit(65537), usual.Fit(1<<32-2)), "65534 65536 65536"},
		{"fit without a map", fmt.Sprint(Map{}.Fit(70000)), "70000"},
		{"with an ID of the range", fmt.Sprint(usual.with(7)), fmt.Sprint(usual)},
		{"with another", fmt.Sprint(usual.with(70000)), "[{0 1000 1} {1 100000 65535} {70000 165535 1}]"},
		{"with a second", fmt.Sprint(usual.with(70000).with(80000)), fmt.Sprint(usual.with(80000))},
		{"fit to that", fmt.Sprint(usual.with(70000).Fit(90000)), "70000"},
		{"around", fmt.Sprint(usual.Around(5)), "0 65536"},
		{"around with another", fmt.Sprint(usual.with(70000).Around(0)), "0 70000"},
		{"around a high account", fmt.Sprint(directory.Around(0)), "0 0"},
		{"around its range", fmt.Sprint(directory.Around(5)), "1 65536"},
	} {
		if c.got != c.want {
			t.Errorf("%s: %s, want %s", c.name, c.got, c.want)
		}
	}
}
