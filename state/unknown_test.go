package state

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// newer adds a key that this program does not know to each JSON object below tree, except in maps with the user's keys,
// and counts them.
func newer(tree any, path string, keys map[string]bool) {
	switch tree := tree.(type) {
	case map[string]any:
		if path == ".FormerPorts" { // maps, with numbers for keys
			return
		}
		for _, key := range slices.Sorted(maps.Keys(tree)) {
			newer(tree[key], path+"."+key, keys)
		}
		isUsersKey := func(key string) bool { return strings.HasSuffix(key, ".key") }
		if !slices.ContainsFunc(slices.Collect(maps.Keys(tree)), isUsersKey) {
			key := fmt.Sprintf("New%d", len(keys))
			tree[key] = map[string]any{"since": path, "large": json.Number("9007199254740993")}
			keys[key] = true
		}
	case []any:
		for _, e := range tree {
			newer(e, path+"[]", keys)
		}
	}
}

// An older manager that leads changes objects of a newer one, and loses none of the fields that it does not know.
func TestUnknownFieldsStay(t *testing.T) {
	for _, o := range everything() {
		t.Run(string(o.Kind()), func(t *testing.T) {
			text, err := json.Marshal(o)
			if err != nil {
				t.Fatal(err)
			}
			var tree any
			if err := json.Unmarshal(text, &tree); err != nil {
				t.Fatal(err)
			}
			keys := map[string]bool{}
			newer(tree, "", keys)
			if text, err = json.Marshal(tree); err != nil {
				t.Fatal(err)
			}
			s := New()
			entry := fmt.Appendf(nil, "\x02"+`{"Ops":[{"Action":"create","Kind":%q,"Object":%s}]}`, o.Kind(), text)
			for range 2 { // created by the newer program, then updated by this one
				b, err := DecodeBatch(entry)
				if err != nil {
					t.Fatal(err)
				}
				if err := s.Apply(s.Index()+1, b); err != nil {
					t.Fatal(err)
				}
				next := s.View().ByIDPrefix(o.Kind(), "", 0)[0].CloneObject()
				if entry, err = (Batch{
					Ops: []Op{{Action: Update, Object: next, Expected: s.Index()}},
				}).Encode(Level); err != nil {
					t.Fatal(err)
				}
			}
			restored := New()
			if err := restored.Restore(strings.NewReader(dump(t, s))); err != nil {
				t.Fatal(err)
			}
			for name, text := range map[string]string{"log": string(entry), "snapshot": dump(t, restored)} {
				for key := range keys {
					if !strings.Contains(text, `"`+key+`":{"large":9007199254740993,`) {
						t.Errorf("%s: %s is lost", name, key)
					}
				}
			}
		})
	}
}

// A changed element keeps its unknown fields; those of a removed element are removed, too.
func TestUnknownFieldsFollow(t *testing.T) {
	const text = `{"ID":"s1","Spec":{"Name":"web","Color":"red",
		"TaskTemplate":{"ContainerSpec":{"Image":"a","Speed":7,"Mounts":[
		{"Target":"/a","Depth":1},{"Target":"/b","Depth":2},{"Target":"/c","Depth":3}]}},
		"EndpointSpec":{"Mode":"vip","Host":"::1"}}}`
	for _, tt := range []struct {
		name   string
		change func(*swarm.ServiceSpec)
		want   []string
		gone   []string
	}{
		{"another value", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "b" },
			[]string{`"Color":"red"`, `"Speed":7`, `"Depth":1`, `"Host":"::1"`}, nil},
		{"a new spec", func(s *swarm.ServiceSpec) {
			*s = swarm.ServiceSpec{Annotations: s.Annotations,
				TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "c"}}}
		}, []string{`"Color":"red"`, `"Speed":7`}, []string{"Depth", "Host"}},
		{"an element less", func(s *swarm.ServiceSpec) {
			c := s.TaskTemplate.ContainerSpec
			c.Mounts = []mount.Mount{c.Mounts[2], c.Mounts[0], {Target: "/new"}, {Target: "/newer"}}
		}, []string{`"Depth":3,"Target":"/c"`, `"Depth":1,"Target":"/a"`, `{"Target":"/new"}`}, []string{`"Depth":2`}},
		{"an element changed", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts[1].ReadOnly = true },
			[]string{`"Depth":2,"ReadOnly":true,"Target":"/b"`}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			o, err := decodeObject(KindService, []byte(text), Level)
			if err != nil {
				t.Fatal(err)
			}
			s := o.(*Service).Clone()
			tt.change(&s.Spec)
			data, err := marshalObject(s)
			if err != nil {
				t.Fatal(err)
			}
			for _, want := range tt.want {
				if !strings.Contains(string(data), want) {
					t.Errorf("%s is lost: %s", want, data)
				}
			}
			for _, gone := range tt.gone {
				if strings.Contains(string(data), gone) {
					t.Errorf("%s is still there: %s", gone, data)
				}
			}
		})
	}
}

func TestProgram(t *testing.T) {
	d := swarm.NodeDescription{
		Engine: swarm.EngineDescription{Plugins: []swarm.PluginDescription{{Type: "Volume", Name: "local"}}},
	}
	if p := ProgramOf(d); p != (Program{Level: 1}) {
		t.Errorf("a node that says nothing runs %+v", p)
	}
	for _, p := range []Program{{"v0.2.0", 2}, {"v0.3.0", 3}, {"", 1}} {
		SetProgram(&d, p)
		if got := ProgramOf(d); got != p || d.Engine.Plugins[0].Name != "local" {
			t.Errorf("%+v, want %+v", d.Engine.Plugins, p)
		}
	}
}
