// Package goldentest compares the encodings of stored data with the bytes that every release wrote, and those of
// messages with the last release's.
//
// Check fills a value by reflection, so that no field can be forgotten: the value of each field is derived from its
// path of JSON keys. The golden files of a package are in testdata/golden/VERSION/NAME, and contain what that released
// version wrote for the filled value. They never change. The current program must read all of them, and write the same
// keys.
//
// When a type gets a new field, its encoding differs from that of the newest release. UPDATE=1 writes the
// changed ones to testdata/golden/next. A release renames that directory to its version. So a release has only the
// files that it has changed; internal/testing/releasedtest/releases.txt has the order of the releases.
//
// A message is only sent, between nodes or between the command and the API. It has one file, in the last release's
// directory: recording a release moves it there, and deletes the earlier one. Stored data keeps all its files, and so
// does whatever a container's helper processes read or say, because they outlive upgrades.
package goldentest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

const (
	root = "testdata/golden"
	next = "next" // not released yet
)

// Codec encodes and decodes a type as it is stored or sent.
type Codec[T any] struct {
	Encode func(T) ([]byte, error)
	Decode func([]byte) (T, error)
	// Text returns the content of an encoding as JSON. It is nil if an encoding is JSON.
	Text func([]byte) ([]byte, error)
}

// JSON is the codec of types that are encoded as plain JSON.
func JSON[T any]() Codec[T] {
	return Codec[T]{
		Encode: func(v T) ([]byte, error) { return json.Marshal(v) },
		Decode: func(data []byte) (v T, err error) { return v, json.Unmarshal(data, &v) },
	}
}

// Check compares the encoding of T, with every field set, with the golden files of this name.
func Check[T any](t *testing.T, name string, c Codec[T]) {
	t.Helper()
	CheckValue(t, name, c, Filled[T]())
}

// CheckValue is like Check, for types that Filled cannot fill: interfaces, or values that the decoder checks.
func CheckValue[T any](t *testing.T, name string, c Codec[T], want T) {
	t.Helper()
	today, err := c.Encode(want)
	if err != nil {
		t.Fatalf("%s: encode: %v", name, err)
	}
	if updatetest.Requested(t).Results {
		c.writeNext(t, name, today)
	}
	if c.Text == nil {
		CheckKeys(t, want)
	}
	versions := releases(t, name)
	if len(versions) == 0 {
		t.Fatalf("%s: it has no golden file; %s", name, updatetest.Hint)
	}
	for _, v := range versions {
		golden := read(t, v, name)
		got, err := c.Decode(golden)
		if err != nil {
			t.Errorf("%s: the encoding of %s can no longer be read: %v", name, v, err)
			continue
		}
		for _, d := range changed(reflect.ValueOf(&got).Elem(), reflect.ValueOf(&want).Elem(), "") {
			t.Errorf("%s: a value of %s has changed: %s", name, v, d)
		}
		again, err := c.Encode(got)
		if err != nil {
			t.Errorf("%s: encode the value of %s: %v", name, v, err)
			continue
		}
		for _, key := range lost(c.tree(t, golden), c.tree(t, again), "") {
			if key == "" {
				t.Errorf("%s: the encoding of %s was different for the same value", name, v)
				continue
			}
			t.Errorf("%s: the key %s of %s is missing, or has another value now", name, key, v)
		}
	}
	newest := versions[len(versions)-1]
	if !reflect.DeepEqual(c.tree(t, read(t, newest, name)), c.tree(t, today)) {
		t.Errorf("%s: its encoding differs from that of %s. Check how a node of the last release handles it "+
			"(see state/level.go); %s", name, newest, updatetest.Hint)
	}
}

// CheckKeys fails for fields of our own types whose key is their Go name instead of a json tag: renaming them would
// lose data. It checks the types of the values, and all types in them.
func CheckKeys(t *testing.T, values ...any) {
	t.Helper()
	seen := map[reflect.Type]bool{}
	for _, v := range values {
		if fields := unnamed(reflect.TypeOf(v), seen); len(fields) > 0 {
			t.Errorf("%T: no json tag names the key of %s", v, strings.Join(fields, ", "))
		}
	}
}

// writeNext replaces the golden file of the next release. There is none if the newest release has the same encoding.
func (c Codec[T]) writeNext(t *testing.T, name string, data []byte) {
	t.Helper()
	path := filepath.Join(root, next, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}

	all := releases(t, name)
	if len(all) > 0 && reflect.DeepEqual(c.tree(t, read(t, all[len(all)-1], name)), c.tree(t, data)) {
		return
	}

	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// releases returns the versions that have a golden file, oldest first, and next last.
func releases(t *testing.T, name string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(root, "*", name))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, p := range paths {
		list = append(list, filepath.Base(filepath.Dir(p)))
	}
	if err := sortVersions(list); err != nil {
		t.Fatal(err)
	}
	return list
}

// sortVersions sorts names of directories by the order of the releases.
func sortVersions(list []string) error {
	var order []string
	for _, r := range releasedtest.Releases() {
		order = append(order, r.Dir())
	}
	order = append(order, next)
	for _, v := range list {
		if !slices.Contains(order, v) {
			return fmt.Errorf("%s/%s is no release: internal/testing/releasedtest/releases.txt lists them", root, v)
		}
	}
	slices.SortFunc(list, func(a, b string) int { return slices.Index(order, a) - slices.Index(order, b) })
	return nil
}

func read(t *testing.T, version, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, version, name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func (c Codec[T]) tree(t *testing.T, data []byte) (tree any) {
	t.Helper()
	if c.Text != nil {
		var err error
		if data, err = c.Text(data); err != nil {
			t.Fatal(err)
		}
	}
	if err := json.Unmarshal(data, &tree); err != nil {
		t.Fatal(err)
	}
	return tree
}

// CheckWords compares constants that are stored or sent with those of released versions, which are the keys of words.
func CheckWords(t *testing.T, words map[string]any) {
	t.Helper()
	for released, today := range words {
		if now := fmt.Sprint(today); now != released {
			t.Errorf("%q is %q now: other versions do not understand that", released, now)
		}
	}
}

// Exact is a Codec.Text for encodings that must not change in any byte.
func Exact(data []byte) ([]byte, error) { return json.Marshal(data) }
