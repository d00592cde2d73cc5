package main

import (
	"slices"
	"strings"
	"testing"
)

// withReason returns a list with these entries.
func withReason(entries ...string) string { return "# A reason.\n" + strings.Join(entries, "\n") }

// TestBroken: version 2 has removed Get, and changed the type of Own.A.
func TestBroken(t *testing.T) {
	second := []string{"Get", "get", "A int", "A bool"}
	releases := []string{"1=" + module(t), "2=" + module(t, second...)}
	known := []string{"p.Get: removed", "p.Own.A: changed"}
	for _, tt := range []struct {
		name                       string
		edits, broken, added, want []string
	}{
		{name: "released breaks that are listed", edits: second, broken: known},
		{
			name: "a released break that is not listed", edits: second, broken: known[1:],
			want: []string{"breaks 1, and is not in broken.txt: p.Get: removed"},
		},
		{
			name: "a restored name that is still listed", edits: second[2:], broken: known, added: []string{"p.Get"},
			want: []string{"excuses nothing, so remove it from broken.txt: p.Get: removed"},
		},
		{
			name:   "a new break that is listed",
			edits:  append([]string{"Run", "run"}, second...),
			broken: append([]string{"p.Own.Run: removed"}, known...),
			want: []string{
				"breaks 2, which no list can excuse: p.Own.Run: removed",
				"breaks 1, which no list can excuse: p.Own.Run: removed",
				"excuses nothing, so remove it from broken.txt: p.Own.Run: removed",
			},
		},
		{
			name: "another change of a listed name", edits: []string{"Get", "get", "A int", "A string"}, broken: known,
			want: []string{"breaks 2, which no list can excuse: p.Own.A: changed from bool to string"},
		},
		{
			name:   "a name that returns with another type",
			edits:  []string{"Get(Moves) (r in.Result)", "Get() (r in.Result)", "A int", "A bool"},
			broken: []string{"p.Get: changed", "p.Own.A: changed"},
			added:  []string{"p.Get"},
			want: []string{
				"breaks 1, which no list can excuse: p.Get: changed from func(p.Moves) internal/in.Result to " +
					"func() internal/in.Result",
				"excuses nothing, so remove it from broken.txt: p.Get: changed",
			},
		},
	} {
		lists := write(t, map[string]string{brokenList: withReason(tt.broken...), addedList: withReason(tt.added...)})
		got, err := check(lists, module(t, tt.edits...), releases)
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}

// TestBrokenAsAWhole: restoring Head.Q changes how the released break of Part is reported.
func TestBrokenAsAWhole(t *testing.T) {
	const parts = "Parts []*Part; "
	releases := []string{
		"1=" + module(t, parts, "", "H int", "H int; Q Part"),
		"2=" + module(t, parts, "", "P int", "P bool"),
	}
	current := module(t, parts, "", "P int", "P bool", "H int }", "H int; Q was }\ntype was struct{ P int }")
	lists := write(t, map[string]string{
		brokenList: withReason("p.Part: changed"),
		addedList:  withReason("p.Head.Q", "p.Stored.Q"),
	})
	if got, err := check(lists, current, releases); err != nil || len(got) > 0 {
		t.Errorf("%q, %v", got, err)
	}
}

func TestAdded(t *testing.T) {
	const tagged = "; Z int `json:\"z,omitempty\"`"
	const find = "func Find"
	releases := []string{"1=" + module(t)}
	for _, tt := range []struct{ name, from, to, listed, unlisted, stale string }{
		{name: "a function", from: find, to: "func New() {}\n" + find, unlisted: "p.New"},
		{name: "a listed function", from: find, to: "func New() {}\n" + find, listed: "p.New"},
		{name: "a method", from: find, to: "func (*Own) New() {}\n" + find, unlisted: "p.Own.New"},
		{name: "a field of a result", from: "C int", to: "C, Z int", unlisted: "internal/in.Result.Z"},
		{name: "a field of a hidden type", from: "D int", to: "D, Z int"},
		{
			name: "the members of a listed type", listed: "p.New", unlisted: "p.New.F p.New.M",
			from: find, to: "type New struct{ F, f int }\nfunc (*New) M() {}\n" + find,
		},
		{name: "another name for a type", from: find, to: "type New = Own\n" + find, unlisted: "p.New"},
		{name: "a second alias", from: find, to: "type New = in.Inner\n" + find, unlisted: "p.New"},
		{name: "a stored field", from: "S int", to: "S int" + tagged},
		{name: "a stored field of a part", from: "P int", to: "P int" + tagged},
		{name: "a stored field that is embedded", from: "H int", to: "H int" + tagged},
		{name: "a stored field of an imported type", from: "N int", to: "N int" + tagged},
		{name: "no tag", from: "S int", to: "S, Z int", unlisted: "p.Stored.Z"},
		{name: "a tag that omits it", from: "S int", to: "S int; Z int `json:\"-\"`", unlisted: "p.Stored.Z"},
		{name: "a tag without a golden test", from: "A int", to: "A int" + tagged, unlisted: "p.Own.Z"},
		{name: "a tag that the encoding does not reach", from: "L int", to: "L int" + tagged, unlisted: "p.Loose.Z"},
		{name: "a listed stored field", from: "S int", to: "S int" + tagged, listed: "p.Stored.Z", stale: "p.Stored.Z"},
		{name: "a listed name that is released", listed: "p.Get", stale: "p.Get"},
	} {
		var want []string
		for _, name := range strings.Fields(tt.unlisted) {
			want = append(want, "is new, and is not in added.txt: "+name)
		}
		if tt.stale != "" {
			want = append(want, "excuses nothing, so remove it from added.txt: "+tt.stale)
		}
		lists := write(t, map[string]string{brokenList: "", addedList: withReason(tt.listed)})
		got, err := check(lists, module(t, tt.from, tt.to), releases)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, want)
		}
	}
}

func TestMalformedList(t *testing.T) {
	for text, want := range map[string]string{
		"p.A":                  `:1: "p.A" has no reason`,
		"#\np.A":               `:2: "p.A" has no reason`,
		"# Why.\np.A\n\np.B":   `:4: "p.B" has no reason`,
		"# Why.\np.A\np.A\n\n": `:3: "p.A" is listed twice`,
	} {
		_, err := readList(write(t, map[string]string{addedList: text}), addedList)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}
