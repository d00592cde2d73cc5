package portrange

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

// anyPorts draws runs of ports with any steps, also invalid ones, and such that look like the end of a range.
func anyPorts(t *rapid.T) (ports []swarm.PortConfig) {
	number := rapid.SampledFrom([]uint32{0, 1, 9, 10, 20, 130, 65400, 65530, 65535, 65536, math.MaxUint32 - 3})
	protocol := rapid.SampledFrom([]swarm.PortConfigProtocol{"udp", "udp", "", "-", "--"})
	step := rapid.SampledFrom([]uint32{0, 1, 1, 1, 2, math.MaxUint32})
	for range rapid.IntRange(0, 6).Draw(t, "runs") {
		p := swarm.PortConfig{
			Name:          rapid.SampledFrom([]string{"", "", "rtp"}).Draw(t, "name"),
			Protocol:      protocol.Draw(t, "protocol"),
			PublishMode:   rapid.SampledFrom([]swarm.PortConfigPublishMode{"", "host"}).Draw(t, "mode"),
			PublishedPort: number.Draw(t, "published"), TargetPort: number.Draw(t, "target"),
		}
		published, target := step.Draw(t, "published step"), step.Draw(t, "target step")
		for range rapid.SampledFrom([]int{1, 1, 2, 8, 9, 10, 120}).Draw(t, "length") {
			ports = append(ports, p)
			p.PublishedPort += published
			p.TargetPort += target
		}
	}
	return ports
}

func TestPackLosesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ports := anyPorts(t)
		before := slices.Clone(ports)
		packed := Pack(ports)
		if got := Unpack(packed); !slices.Equal(got, before) || !slices.Equal(ports, before) {
			t.Fatalf("%v\nis packed as %v,\nand becomes %v", before, packed, got)
		}
		if got := Unpack(ports); len(got) > len(ports)+maxUnpacked { // a list that Pack has not written
			t.Fatalf("%d entries become %d ports", len(ports), len(got))
		}
	})
}

func TestFoldLosesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ports := anyPorts(t)
		left := map[swarm.PortConfig]int{}
		for _, p := range ports {
			left[p]++
		}
		for _, r := range Fold(ports) {
			list := r.Ports()
			if r.First == r.Last {
				list = []swarm.PortConfig{r.First}
			} else if len(list) < Large {
				t.Fatalf("%v is no large range", r)
			}
			for _, p := range list {
				left[p]--
			}
		}
		for p, n := range left {
			if n != 0 {
				t.Fatalf("%v is missing %d times", p, n)
			}
		}
	})
}

// The short form is stored, so it never changes.
func TestPackedForm(t *testing.T) {
	const want = `[{"Protocol":"tcp","TargetPort":3478,"PublishedPort":3478,"PublishMode":"ingress"},` +
		`{"Protocol":"udp","TargetPort":3478,"PublishedPort":3478,"PublishMode":"ingress"},` +
		`{"Protocol":"udp","TargetPort":49152,"PublishedPort":49152,"PublishMode":"ingress"},` +
		`{"Protocol":"-","TargetPort":65535,"PublishedPort":65535}]`
	ports := portrangetest.Coturn("ingress")
	rand.Shuffle(len(ports), func(i, j int) { ports[i], ports[j] = ports[j], ports[i] })
	got, err := json.Marshal(Pack(Sort(&swarm.EndpointSpec{Ports: ports}).Ports))
	if err != nil || string(got) != want {
		t.Errorf("got %.500s, %v", got, err)
	}
}

func TestUnpackIsBounded(t *testing.T) {
	all := portrangetest.Ports("udp", "host", 1, maxPort)
	if got := Unpack(slices.Repeat(Pack(all), 100)); len(got) > maxUnpacked+100 {
		t.Errorf("200 entries become %d ports", len(got))
	}
	if thrice := slices.Repeat(all, 3); !slices.Equal(Unpack(Pack(thrice)), thrice) {
		t.Error("a list above the bound has changed")
	}
}

func TestFold(t *testing.T) {
	few := slices.Concat(portrangetest.Ports("udp", "host", 900, 998), portrangetest.Ports("tcp", "host", 80, 81))
	if !slices.Equal(Singles(few), few) || !slices.Equal(Sort(&swarm.EndpointSpec{Ports: few}).Ports, few) {
		t.Error("a list without a large range has changed")
	}
	ports := slices.Concat(portrangetest.Ports("udp", "host", 900, 999), portrangetest.Ports("tcp", "host", 80, 81))
	slices.Reverse(ports)
	var got []string
	for _, r := range Fold(ports) {
		got = append(got, r.Published()+":"+r.Targets())
	}
	if want := []string{"80:80", "81:81", "900-999:900-999"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func failing(errs map[string]string, protocol string, first, last int, cause string) {
	for port := first; port <= last; port++ {
		errs[fmt.Sprintf("%d/%s", port, protocol)] = fmt.Sprintf("port %d: %s", port, cause)
	}
}

func TestManyErrors(t *testing.T) {
	all := map[string]string{}
	failing(all, "udp", 50000, 61999, "too many open files")
	failing(all, "udp", 65000, 65000, "in use")
	failing(all, "tcp", 443, 443, "in use")
	errs := Bound(all)
	if len(errs) > maxListed+2 || Count(errs) != len(all) || errs["65000/udp"] == "" || errs["443/tcp"] == "" {
		t.Fatalf("%d entries stand for %d ports: %v", len(errs), Count(errs), errs)
	}
	for _, c := range []struct {
		first, last uint32
		want        string
	}{
		{49152, 65535, "port 50000/udp and 12000 more are: too many open files"},
		{61000, 62000, "port 50126/udp and 11873 more are: too many open files"},
		{65000, 65001, "port 65000/udp is: in use"},
		{50000, 50001, "port 50000/udp is: too many open files; port 50001/udp is: too many open files"},
		{443, 443, ""},
	} {
		var got []string
		index := NewIndex(&swarm.EndpointSpec{Ports: portrangetest.Ports("udp", "ingress", c.first, c.last)})
		for _, u := range Describe(index.Errors(errs)) {
			got = append(got, u.Subject()+": "+u.Cause)
		}
		if got := strings.Join(got, "; "); got != c.want {
			t.Errorf("%d-%d: got %q, want %q", c.first, c.last, got, c.want)
		}
	}

	// After an upgrade, other ports of the same flood may be listed.
	now := map[string]string{}
	failing(now, "udp", 55000, 63000, "too many open files")
	if why := NewError(errs, Bound(now)); why != "" {
		t.Errorf("a known failure counts as new: %s", why)
	}
	failing(now, "tcp", 80, 80, "in use")
	if why := NewError(errs, Bound(now)); why != "port 80: in use" {
		t.Errorf("the new failure is %q", why)
	}
}

// A node chooses the keys of its errors.
func FuzzErrors(f *testing.F) {
	for _, key := range []string{"80/tcp", "1-9/udp (5)", "9-1/udp (-5)", " ", "-1/", ""} {
		f.Add(key, "port 80: in use")
	}
	index := NewIndex(&swarm.EndpointSpec{Ports: portrangetest.Ports("tcp", "host", 80, 82)})
	f.Fuzz(func(t *testing.T, key, text string) {
		errs := map[string]string{key: text, "81/tcp": "a", "82/tcp": "b"}
		if got := Describe(index.Errors(errs)); len(got) == 0 || len(got) > maxNamed {
			t.Errorf("described as %v", got)
		}
		if why := NewError(errs, errs); why != "" {
			t.Errorf("%q is new beside itself", why)
		}
	})
}
