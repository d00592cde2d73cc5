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
func Find() *Own { return nil }
type Stored struct{ Head; Parts []*Part; Skipped Loose ` + "`json:\"-\"`" + `; hidden Loose; S int }
type Head struct{ H int }
type Part struct{ P int }
type Loose struct{ L int }
type Message = in.Message
`

const internal = `package in
type Inner struct{ B int }
func (Inner) Stop() {}
type Face interface{ Look() }
type Result struct{ C int }
type Hidden struct{ D int }
type Moved struct{ M int }
type Message struct{ N int }
`

const golden = `package p
import inner "example.org/m/internal/in"
var _, _ = check[Stored](), check[inner.Message]()
`

// write returns a new directory with these files.
func write(t *testing.T, files map[string]string) string {
	dir, all := t.TempDir(), fstest.MapFS{}
	for name, text := range files {
		all[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, all); err != nil {
		t.Fatal(err)
	}
	return dir
}

// module writes the sample module, with replacements in pairs of old and new text.
func module(t *testing.T, replacements ...string) string {
	edit := strings.NewReplacer(replacements...).Replace
	return write(t, map[string]string{
		"go.mod":            "module example.org/m\ngo 1.26\n",
		"p/p.go":            edit(public),
		"p/golden_test.go":  golden,
		"internal/in/in.go": edit(internal),
	})
}

func TestCompare(t *testing.T) {
	old := module(t)
	for _, tt := range []struct{ name, from, to, want string }{
		{"removed function", "Get", "get", "p.Get: removed"},
		{"removed method", "Run", "run", "p.Own.Run: removed"},
		{"changed field", "A int", "A bool", "p.Own.A: changed from int to bool"},
		{"larger interface", "Do()", "Do(); More()", "p.Doer.More: added"},
		{"removed method of an alias", "Stop", "stop", "in.Inner.Stop: removed"},
		{"changed field of an alias", "B int", "B bool", "in.Inner.B: changed"},
		{"larger interface of an alias", "Look()", "Look(); More()", "in.Face.More: added"},
		{"changed field of a result", "C int", "C bool", "in.Result.C: changed"},
		{"not comparable", "A int", "A int; b []int", "p.Own: old is comparable"},
		{"another type in a signature", "Find() *Own", "Find() *Part", "p.Find: changed"},
		{"new field", "A int", "A, Z int", ""},
		{"change of a hidden type", "D int", "D bool", ""},
		{"move that leaves an alias", "Moves struct{ M int }", "Moves = in.Moved", ""},
	} {
		broken, err := run("compare", old, module(t, tt.from, tt.to))
		got := strings.Join(broken, "\n")
		if err != nil || !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}

// TestPairsByName: a signature that uses another type does not hide the changes of the type that it used before.
func TestPairsByName(t *testing.T) {
	broken, err := run("compare", module(t), module(t, "Find() *Own", "Find() *Part", "Run", "run"))
	want := "p.Find: changed from func() *p.Own to func() *p.Part\np.Own.Run: removed"
	if got := strings.Join(broken, "\n"); err != nil || got != want {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
}
