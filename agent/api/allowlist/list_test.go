package allowlist

import (
	"encoding/json"
	"testing"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestReduce(t *testing.T) {
	const list List = `ID Tags Spec{Name Global{} Labels:l} Ways{*} Err:t Source:n`
	for answer, want := range map[string]string{
		`{"ID":18446744073709551615,"New":"x"}`:             `{"ID":18446744073709551615}`,
		`[{"ID":1,"id":"x"},"x",{"Spec":null}]`:             `[{"ID":1},{"Spec":null}]`,
		`{"Source":["data","/srv/x","./x"]}`:                `{"Source":["data"]}`,
		`{"ID":"at https://me:x@ca.test/a@b"}`:              `{"ID":"at https://ca.test/a@b"}`,
		`[]`:                                                `[]`,
		`{"ID":{"New":"x"},"Tags":["a",{"New":"x"}]}`:       `{"Tags":["a"]}`,
		`{"Spec":"x","Err":{"New":"x"}}`:                    `{}`,
		`{"Spec":[{"Name":"a","Env":["x"]}]}`:               `{"Spec":[{"Name":"a"}]}`,
		`{"Spec":{"Global":{"New":"x"},"Labels":["k=x"]}}`:  `{"Spec":{"Global":{},"Labels":[]}}`,
		`{"Ways":{"a":"direct","b":{"New":"x"}}}`:           `{"Ways":{"a":"direct"}}`,
		`{"Err":["started","x"]}`:                           `{"Err":["started","` + reason.Hidden + `"]}`,
		`{"Spec":{"Labels":{"k":"x","meshswarm.k":"x"}}}`:   `{"Spec":{"Labels":{}}}`,
		`{"Spec":{"Labels":{"meshswarm.version.of":"db"}}}`: `{"Spec":{"Labels":{"meshswarm.version.of":"db"}}}`,
	} {
		if got, err := list.Reduce([]byte(answer)); err != nil || string(got) != want+"\n" {
			t.Errorf("%s: %s %v, want %s", answer, got, err, want)
		}
	}
	for _, answer := range []string{"", "PW=x", `[{"ID":1},{"ID"`} {
		if got, err := list.Reduce([]byte(answer)); err == nil {
			t.Errorf("%q: %s", answer, got)
		}
	}
}

// TestEachMessageHasATable: a message that is listed without a table would be hidden from viewers.
func TestEachMessageHasATable(t *testing.T) {
	var check func(path string, f *fields)
	check = func(path string, f *fields) {
		if f.kind == kindText {
			t.Errorf("%s has no table: list one with =, or the field as another program's text with :f", path)
		}
		if f.table != nil {
			return
		}
		for name, below := range f.below {
			check(path+" "+name, below)
		}
	}
	for _, list := range []List{
		Version, Info, Swarm, Event, Node, Service, Task, Content, Network, Volume, Volumes, DockerVolumes, Explanation,
		Runs, Site, Deploy, Stats, ServiceHistory, NodeHistory, Machine, Webhook, Peer, Egress, DeployRow, Finding,
	} {
		check("the field", list.parse())
	}
}

func FuzzReduce(f *testing.F) {
	f.Add(`[{"ID":"a","Spec":{"Labels":{"k":"v"},"TaskTemplate":{"ContainerSpec":{"Env":["A=b"]}}}}]`)
	f.Fuzz(func(t *testing.T, answer string) {
		if got, err := Service.Reduce([]byte(answer)); err == nil && len(got) > 0 && !json.Valid(got) {
			t.Errorf("not JSON: %s", got)
		}
	})
}
