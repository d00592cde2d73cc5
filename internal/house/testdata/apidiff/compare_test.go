package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

const public = `package p
import "example.org/m/internal/in"
type Own struct{ A int }
func (*Own) Run() {}
type Doer interface{ Do() }
type Alias = in.Inner
type Face = in.Face
type Moves struct{ M int }
func Get(Moves) (r in.Result) { return }
`

const internal = `package in
type Inner struct{ B int }
func (Inner) Stop() {}
type Face interface{ Look() }
type Result struct{ C int }
type Hidden struct{ D int }
type Moved struct{ M int }
`

func TestCompare(t *testing.T) {
	write := func(from, to string) string {
		dir := t.TempDir()
		if err := os.CopyFS(dir, fstest.MapFS{
			"go.mod":            {Data: []byte("module example.org/m\ngo 1.26\n")},
			"p/p.go":            {Data: []byte(strings.ReplaceAll(public, from, to))},
			"internal/in/in.go": {Data: []byte(strings.ReplaceAll(internal, from, to))},
		}); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	old := write("", "")
	for _, tt := range []struct{ name, from, to, want string }{
		{"removed function", "Get", "get", "p.Get: removed"},
		{"removed method", "Run", "run", "(*p.Own).Run: removed"},
		{"changed field", "A int", "A bool", "p.Own.A: changed from int to bool"},
		{"larger interface", "Do()", "Do(); More()", "p.Doer.More: added"},
		{"removed method of an alias", "Stop", "stop", "in.Inner.Stop: removed"},
		{"changed field of an alias", "B int", "B bool", "in.Inner.B: changed"},
		{"larger interface of an alias", "Look()", "Look(); More()", "in.Face.More: added"},
		{"changed field of a result", "C int", "C bool", "in.Result.C: changed"},
		{"not comparable", "A int", "A int; b []int", "p.Own: old is comparable"},
		{"new field", "A int", "A, Z int", ""},
		{"change of a hidden type", "D int", "D bool", ""},
		{"move that leaves an alias", "Moves struct{ M int }", "Moves = in.Moved", ""},
	} {
		broken, err := compare(old, write(tt.from, tt.to))
		if got := strings.Join(broken, "\n"); err != nil || !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}
