package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"reflect"
	"strings"

	"golang.org/x/tools/go/packages"
)

// isStored reports whether a name like "p.Type.Field" is a stored field: a json tag names its key, and its struct is
// part of the encoding of a type that a golden_test.go names. Golden files record the keys of those types.
func (t *tree) isStored(name string) bool {
	dot := strings.LastIndex(name, ".")
	owner, isType := t.named[name[:dot]].(*types.TypeName)
	if !isType {
		return false
	}
	member, _, _ := types.LookupFieldOrMethod(owner.Type(), false, nil, name[dot+1:])
	field, isField := member.(*types.Var)
	return isField && t.stored[field.Origin()]
}

// findStored records the stored fields of the types that a package's golden_test.go names.
func (t *tree) findStored(p *packages.Package) error {
	path := filepath.Join(p.Dir, "golden_test.go")
	test, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	imported := t.importsOf(test)
	seen := map[types.Type]bool{}
	ast.Inspect(test, func(n ast.Node) bool {
		var o types.Object
		switch n := n.(type) {
		case *ast.Ident:
			o = p.Types.Scope().Lookup(n.Name)
		case *ast.SelectorExpr:
			qualifier, ok := n.X.(*ast.Ident)
			if !ok {
				return true
			}
			if other := imported[qualifier.Name]; other != nil {
				o = other.Scope().Lookup(n.Sel.Name)
			}
		default:
			return true
		}
		if _, isType := o.(*types.TypeName); isType {
			t.markStored(o.Type(), seen)
		}
		return false
	})
	return nil
}

// importsOf returns the packages that a file imports, by the names that it uses for them.
func (t *tree) importsOf(f *ast.File) map[string]*types.Package {
	imported := map[string]*types.Package{}
	for _, spec := range f.Imports {
		p := t.all[strings.Trim(spec.Path.Value, `"`)]
		switch {
		case p == nil: // only tests use it
		case spec.Name != nil:
			imported[spec.Name.Name] = p
		default:
			imported[p.Name()] = p
		}
	}
	return imported
}

// markStored records the tagged fields that encoding/json reaches from a type.
func (t *tree) markStored(of types.Type, seen map[types.Type]bool) {
	if seen[of] {
		return
	}
	seen[of] = true
	switch of := of.Underlying().(type) {
	case interface{ Elem() types.Type }: // a pointer, slice, array or map
		t.markStored(of.Elem(), seen)
	case *types.Struct:
		for i := range of.NumFields() {
			field := of.Field(i)
			key, _, _ := strings.Cut(reflect.StructTag(of.Tag(i)).Get("json"), ",")
			visible := field.Exported() || field.Embedded()
			if !visible || key == "-" {
				continue
			}
			t.stored[field.Origin()] = key != ""
			t.markStored(field.Type(), seen)
		}
	}
}
