package compattest

import (
	"strings"
	"testing"
)

func TestCompare(t *testing.T) {
	out := func(text string) Result { return Result{Stdout: text} }
	audit := func(entries ...string) Result { return Result{Audit: entries} }
	for _, c := range []struct {
		name     string
		output   Output
		was, now Result
		want     string
	}{
		{"other words", Prose, Result{1, "a", "b", nil}, Result{1, "c", "d", nil}, ""},
		{"exit code", Prose, Result{Code: 1}, Result{Code: 2}, "exit code 2, was 1"},
		{"error on the other stream", Prose, Result{1, "", "no", nil}, Result{1, "no", "", nil}, "standard error"},
		{"a new note", Data, out("a\n"), Result{Stdout: "a\n", Stderr: "note"}, ""},
		{"a note in the data", Data, out("a\n"), out("a\nnote\n"), "standard output"},
		{"data on the other stream", Data, out("a\n"), Result{Stderr: "a\n"}, "standard output"},
		{"merged streams", Streams, Result{0, "a", "b", nil}, out("ab"), "standard error; standard output"},
		{"new field and value", JSON, out(`{"A":1,"N":null}`), out(`{"A":2,"B":3}`), ""},
		{"renamed field", JSON, out(`[{"A":{"B":true}}]`), out(`[{"A":{"b":true}}]`), "field .[].A.B (boolean)"},
		{"other type", JSON, out(`{"A":"1"}`), out(`{"A":1}`), "field .A (string)"},
		{"null for a list", JSON, out(`{"A":[]}`), out(`{"A":null}`), "field .A (array)"},
		{"text after JSON", JSON, out("{}\n"), out("{}\nnote\n"), "field . (object)"},
		{"indented", JSON, out("{}\n"), out("{\n}\n"), "one value per line"},
		{"appended column", Table, out("ID  IMAGE ID\na   b\n"), out("ID    IMAGE ID  AGE\n"), ""},
		{"inserted column", Table, out("ID  IMAGE ID\n"), out("ID  AGE  IMAGE ID\n"), "column IMAGE ID"},
		{"text before a table", Table, out("ID\n"), out("note\nID\n"), "column ID"},
		{"new audit entry", Prose, audit("a", "a"), audit("b", "a"), ""},
		{"lost audit entry", Prose, audit("a", "b", "b"), audit("a", "c"), "audit entry b"},
	} {
		var got []string
		for _, d := range Compare("ls", c.output, c.was, c.now) {
			got = append(got, d.What)
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestKeeps(t *testing.T) {
	const table = "ID  PORTS\né…  80\nb   \n"
	for _, c := range []struct {
		name, was, now string
		want           bool
	}{
		{"appended column", table, "ID  PORTS  AGE\né…  80     1\nb          2\n", true},
		{"other cell", table, "ID  PORTS  AGE\né…  81     1\nb          2\n", false},
		{"longer line", "web\n", "web  1\n", false},
		{"output instead of none", "", "{}", false},
		{"new field", `[{"A":1}]`, `[{"B":2,"A":1}]`, true},
		{"lost field", `{"A":1}`, `{}`, false},
		{"other value", `{"A":1}`, `{"A":[1]}`, false},
		{"new element", `[1]`, `[1,2]`, false},
	} {
		if got := Keeps(c.was, c.now); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
