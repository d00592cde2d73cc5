package sched

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// partTypes returns the types of the parts, the lowest first.
func partTypes() (types []reflect.Type) {
	for field := range reflect.TypeFor[parts]().Fields() {
		types = append(types, field.Type.Elem())
	}
	return types
}

// TestPartsDependDownwards checks that no part can reach a higher one, or all of them, through its fields.
func TestPartsDependDownwards(t *testing.T) {
	order := partTypes()
	for i, part := range order {
		reached := map[reflect.Type]bool{}
		reach(part, reached)
		for _, higher := range slices.Concat(order[i+1:], []reflect.Type{reflect.TypeFor[parts]()}) {
			if reached[higher] {
				t.Errorf("%s holds %s: move what it needs to a lower part", part.Name(), higher.Name())
			}
		}
	}
}

// reach adds a type, and all types that its values can refer to.
func reach(t reflect.Type, reached map[reflect.Type]bool) {
	if reached[t] {
		return
	}
	reached[t] = true
	switch t.Kind() {
	case reflect.Map:
		reach(t.Key(), reached)
		reach(t.Elem(), reached)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		reach(t.Elem(), reached)
	case reflect.Struct:
		for field := range t.Fields() {
			reach(field.Type, reached)
		}
	}
}

// TestPartsHaveTheirFiles checks that the methods of a part are in files that are named after it.
func TestPartsHaveTheirFiles(t *testing.T) {
	capital := regexp.MustCompile(`[A-Z]`)
	prefixes := map[string]string{}
	for _, part := range partTypes() {
		prefixes[part.Name()] = strings.ToLower(capital.ReplaceAllString(part.Name(), "_$0"))
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			method, ok := decl.(*ast.FuncDecl)
			if !ok || method.Recv == nil {
				continue
			}
			if prefix := prefixes[receiverName(method)]; !strings.HasPrefix(name, prefix) {
				t.Errorf("%s has the method %s, which belongs in %s*.go", name, method.Name, prefix)
			}
		}
	}
}

func receiverName(method *ast.FuncDecl) string {
	for node := range ast.Preorder(method.Recv.List[0].Type) {
		if name, ok := node.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}
