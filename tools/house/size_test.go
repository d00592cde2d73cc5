package house

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	// maxLines is the length of a file. A longer one has more than one job.
	maxLines = 500
	// maxColumns is the width of a line. A tab counts as four.
	maxColumns = 120
	// maxFunction is the length of a function in lines. Tests may be longer, for their tables.
	maxFunction = 80
)

// longFunctions may be longer, because splitting them would only hide a table or a sequence.
var longFunctions = []string{
	"agent/node/config/NewSettings", // a check for each flag of the node
	"cmd/internal/service/spec",     // a field of the service for each flag
	"integration/bench/bench",       // the sequence of a measurement
}

func TestFileLength(t *testing.T) {
	for _, s := range sources(t) {
		if n := strings.Count(string(s.text), "\n"); n > maxLines {
			t.Errorf("%s has %d lines, more than %d: move one of its topics to a file of its own", s.path, n, maxLines)
		}
	}
}

func TestLineWidth(t *testing.T) {
	for _, s := range sources(t) {
		if n := wideLines(string(s.text)); n > 0 {
			t.Errorf("%s has %d lines of more than %d columns: wrap them", s.path, n, maxColumns)
		}
	}
}

// wideLines counts the lines with more than maxColumns.
func wideLines(text string) int {
	n := 0
	for line := range strings.Lines(text) {
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n"))+3*strings.Count(line, "\t") > maxColumns {
			n++
		}
	}
	return n
}

func TestFunctionLength(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() {
			continue
		}
		for _, f := range longFuncs(s) {
			if !slices.Contains(longFunctions, s.dir()+"/"+f.Name.Name) {
				t.Errorf("%s:%d: %s has more than %d lines: split it, or say in longFunctions why it has to be so long",
					s.path, s.line(f), f.Name.Name, maxFunction)
			}
		}
	}
}

// longFuncs returns the functions with more than maxFunction lines.
func longFuncs(s source) []*ast.FuncDecl {
	var list []*ast.FuncDecl
	for _, d := range s.tree.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && s.set.Position(f.End()).Line-s.line(f)+1 > maxFunction {
			list = append(list, f)
		}
	}
	return list
}
