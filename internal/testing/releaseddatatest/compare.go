package releaseddatatest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"
)

// Compare fails the test for everything that the released version read in one kind of the node's files, and that is
// missing or different in got, written as JSON. Additional values in got are new.
func (f *DataDir) Compare(t *testing.T, kind string, got any) {
	t.Helper()
	want, ok := f.node[kind]
	if !ok {
		t.Fatalf("there is no %s of the released version", kind)
	}
	data, err := json.Marshal(got)
	if err != nil {
		t.Fatal(err)
	}
	now, err := decode(data)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range f.differences(kind, want, now) {
		t.Error(d)
	}
}

// Omit leaves a value out of what the released version read in one kind of the node's files. It is for a value that is
// not stored. keys lead to it, and need not exist.
func (f *DataDir) Omit(kind string, keys ...string) {
	parent, _ := f.node[kind].(map[string]any)
	for _, key := range keys[:len(keys)-1] {
		parent, _ = parent[key].(map[string]any)
	}
	delete(parent, keys[len(keys)-1])
}

// CompareState is Compare for the swarm's state; find is state.View.ByIDPrefix. The objects themselves are compared,
// because snapshots also preserve fields that a version does not know. Objects that the released version did not have
// are errors, too.
func CompareState[K ~string, O any](t *testing.T, f *DataDir, find func(kind K, prefix string, limit int) []O) {
	t.Helper()
	now := present(t, f, find)
	for _, name := range slices.Sorted(maps.Keys(f.state)) {
		for _, d := range f.differences(name, f.state[name].Object, now[name].Object) {
			t.Error(d)
		}
	}
	for name := range now {
		if _, ok := f.state[name]; !ok {
			t.Errorf("%s was not there", name)
		}
	}
}

// CompareSpecs is like CompareState, for a swarm that has run since: it compares only what users have configured, which
// the swarm itself does not change.
func CompareSpecs[K ~string, O any](t *testing.T, f *DataDir, find func(kind K, prefix string, limit int) []O) {
	t.Helper()
	now := present(t, f, find)
	for _, name := range slices.Sorted(maps.Keys(f.state)) {
		if o := f.state[name]; o.Kind != "revision" && o.Kind != "task" { // revisions and tasks come and go
			for _, d := range f.differences(name+".Spec", o.Object["Spec"], now[name].Object["Spec"]) {
				t.Error(d)
			}
		}
	}
}

// Objects returns the objects of one kind in the swarm's state, as the released version read them.
func Objects[O any](t *testing.T, f *DataDir, kind string) (list []O) {
	t.Helper()
	for _, o := range f.state {
		if o.Kind != kind {
			continue
		}
		var typed O
		data, err := json.Marshal(o.Object)
		if err := errors.Join(err, json.Unmarshal(data, &typed)); err != nil {
			t.Fatal(err)
		}
		list = append(list, typed)
	}
	return list
}

// object is an object in the swarm's state.
type object struct {
	Kind   string
	Object map[string]any
}

// present returns the current objects of all kinds that the released version had.
func present[K ~string, O any](t *testing.T, f *DataDir,
	find func(kind K, prefix string, limit int) []O) map[string]object {
	t.Helper()
	kinds := map[string]bool{}
	for _, o := range f.state {
		kinds[o.Kind] = true
	}
	var lines bytes.Buffer
	for kind := range kinds {
		for _, o := range find(K(kind), "", 0) {
			if err := json.NewEncoder(&lines).Encode(map[string]any{"Kind": kind, "Object": o}); err != nil {
				t.Fatal(err)
			}
		}
	}
	now, err := objects(lines.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	return now
}

// objects parses the lines of a state, by kind and key. Up to 0.5 it is a snapshot, whose header and footer have no
// object.
func objects(lines []byte) (map[string]object, error) {
	out := map[string]object{}
	for line := range bytes.Lines(lines) {
		var o object
		d := json.NewDecoder(bytes.NewReader(line))
		d.UseNumber()
		if err := d.Decode(&o); err != nil {
			return nil, err
		}
		if o.Object == nil {
			continue
		}
		key := cmp.Or(o.Object["ID"], o.Object["Host"]) // a certificate has only its host
		switch o.Kind {
		case "revision":
			key = fmt.Sprintf("%v.%v", o.Object["ServiceID"], o.Object["SpecVersion"])
		case "deploy":
			key = fmt.Sprintf("%v/%v", o.Object["Stack"], o.Object["Number"])
		}
		name := fmt.Sprintf("%s %v", o.Kind, key)
		if _, twice := out[name]; twice {
			return nil, fmt.Errorf("%s exists twice", name)
		}
		out[name] = o
	}
	if len(out) == 0 {
		return nil, errors.New("no objects")
	}
	return out, nil
}

// decode parses JSON, and keeps numbers as they are written.
func decode(data []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	err = d.Decode(&v)
	return v, err
}

// differences returns what is missing or different in now, compared with was. Additional values are new, unless the
// released version has the same field in other objects: then the field was empty here. A null counts as no value, but
// other zeros count, because they may have a meaning.
func (f *DataDir) differences(path string, was, now any) (list []string) {
	switch w := was.(type) {
	case nil:
		if now != nil && !empty(now) && f.fields[field(path)] {
			return []string{fmt.Sprintf("%s is %s; it was empty", path, text(now))}
		}
		return nil
	case map[string]any:
		n, ok := now.(map[string]any)
		if !ok || n == nil {
			break
		}
		both := maps.Clone(w)
		maps.Copy(both, n)
		for _, key := range slices.Sorted(maps.Keys(both)) {
			list = append(list, f.differences(path+"."+key, w[key], n[key])...)
		}
		return list
	case []any:
		n, ok := now.([]any)
		if !ok || len(n) != len(w) {
			break
		}
		for i := range w {
			list = append(list, f.differences(fmt.Sprintf("%s[%d]", path, i), w[i], n[i])...)
		}
		return list
	default:
		if was == now {
			return nil
		}
	}
	if now == nil || empty(now) {
		return []string{fmt.Sprintf("%s is lost; it was %s", path, text(was))}
	}
	return []string{fmt.Sprintf("%s is %s; it was %s", path, text(now), text(was))}
}

// learn records the fields of a value that the released version has written.
func (f *DataDir) learn(path string, v any) {
	switch v := v.(type) {
	case nil:
		return
	case map[string]any:
		for key, value := range v {
			f.learn(path+"."+key, value)
		}
	case []any:
		for _, value := range v {
			f.learn(path, value)
		}
	}
	f.fields[field(path)] = true
}

// particular matches the parts of a path that identify an object: an index, or an ID, with the version in that of a
// revision.
var particular = regexp.MustCompile(`\[\d+\]|[a-z0-9]{25}(\.\d+)?`)

// field returns a path without those parts.
func field(path string) string { return particular.ReplaceAllString(path, "") }

// empty reports whether a value is the zero value of its type.
func empty(v any) bool {
	switch v := v.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return v == "" || v == false || v == json.Number("0")
}

// text returns a value as JSON, shortened.
func text(v any) string {
	const most = 200
	data, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	if len(data) > most {
		return string(data[:most]) + "…"
	}
	return string(data)
}
