package house

import (
	"go/ast"
	"go/format"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestGofmt(t *testing.T) {
	for _, s := range sources(t) {
		want, err := format.Source(s.text)
		if err != nil {
			t.Fatal(err)
		}
		if string(want) != string(s.text) {
			t.Errorf("%s: gofmt would change it", s.path)
		}
	}
}

// TestPackageDoc: each package has one package comment, in one file.
func TestPackageDoc(t *testing.T) {
	docs := map[string][]string{}
	for _, s := range sources(t) {
		if s.test() {
			continue
		}
		if _, known := docs[s.dir()]; !known {
			docs[s.dir()] = nil
		}
		if s.tree.Doc != nil {
			docs[s.dir()] = append(docs[s.dir()], s.path)
		}
	}
	for dir, files := range docs {
		switch len(files) {
		case 0:
			t.Errorf("package %s has no package comment: say in doc.go what it is for", dir)
		case 1:
		default:
			t.Errorf("package %s has package comments in %v: keep one", dir, files)
		}
	}
}

// marks are words for unfinished work, written so that this file does not contain them.
var marks = regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X|not imple` + `mented)\b|panic\("contr` + `act"\)`)

func TestNothingLeftUndone(t *testing.T) {
	for _, s := range sources(t) {
		for i, line := range strings.Split(string(s.text), "\n") {
			if found := marks.FindString(line); found != "" {
				t.Errorf("%s:%d: %q: finish it, or tell the user what does not exist", s.path, i+1, found)
			}
		}
	}
}

// TestExportedDocumented: every exported name has a comment, or is in a group that has one: a block in
// parentheses, or functions of one line each without a gap.
func TestExportedDocumented(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || s.tree.Name.Name == "main" {
			continue
		}
		covered := 0
		for _, decl := range s.tree.Decls {
			missing := undocumented(decl)
			first, last := s.line(decl), s.set.Position(decl.End()).Line
			if first == last && (len(missing) == 0 || first == covered+1) {
				// One line of a group that has a comment.
				covered = last
				continue
			}
			for _, n := range missing {
				t.Errorf("%s:%d: exported %s has no comment", s.path, s.line(n), n.Name)
			}
		}
	}
}

// undocumented returns the exported names of a declaration that have no comment.
func undocumented(decl ast.Decl) []*ast.Ident {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Doc != nil || !d.Name.IsExported() {
			return nil
		}
		if d.Recv == nil || (exportedReceiver(d.Recv) && !wellKnown[d.Name.Name]) {
			return []*ast.Ident{d.Name}
		}
	case *ast.GenDecl:
		if d.Doc != nil && d.Lparen.IsValid() {
			return nil
		}
		var names []*ast.Ident
		for _, spec := range d.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				if d.Doc == nil && spec.Doc == nil && spec.Name.IsExported() {
					names = append(names, spec.Name)
				}
			case *ast.ValueSpec:
				if d.Doc == nil && spec.Doc == nil && spec.Comment == nil {
					private := func(n *ast.Ident) bool { return !n.IsExported() }
					names = append(names, slices.DeleteFunc(slices.Clone(spec.Names), private)...)
				}
			}
		}
		return names
	}
	return nil
}

// wellKnown are methods whose meaning the standard library defines.
var wellKnown = map[string]bool{
	"Error": true, "String": true, "Unwrap": true, "Close": true, "Len": true, "Less": true, "Swap": true,
	"Read": true, "Write": true, "ServeHTTP": true,
	"MarshalJSON": true, "UnmarshalJSON": true, "MarshalText": true, "UnmarshalText": true,
}

func exportedReceiver(list *ast.FieldList) bool {
	typ := list.List[0].Type
	for {
		switch t := typ.(type) {
		case *ast.StarExpr:
			typ = t.X
		case *ast.IndexExpr:
			typ = t.X
		case *ast.Ident:
			return t.IsExported()
		default:
			return false
		}
	}
}
