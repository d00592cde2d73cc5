package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// tree is one version of the module.
type tree struct {
	module string
	all    map[string]*types.Package // with the dependencies, by path
	public []types.Object
	named  map[string]types.Object // all declarations of the module, by names like "raft/state.View"
	stored map[*types.Var]bool     // see stored.go
	flat   *types.Package          // see compare.go
}

// A loader reads versions of the module. They share most files of their dependencies, which it parses once.
type loader struct {
	files  *token.FileSet
	parsed map[string]*ast.File
	// merged has the packages whose types are compared member by member: the module's own, and those of the types that
	// it exports under an alias.
	merged map[string]bool
}

// loadAll returns the tree in each directory, ready to be compared with any of the others.
func loadAll(dirs ...string) ([]*tree, error) {
	l := &loader{files: token.NewFileSet(), parsed: map[string]*ast.File{}, merged: map[string]bool{}}
	var trees []*tree
	for _, dir := range dirs {
		t, err := l.load(dir)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", dir, err)
		}
		trees = append(trees, t)
	}
	for _, t := range trees {
		t.flatten(l.merged)
	}
	return trees, nil
}

// name returns the name of a declaration, like "raft/state.View". It works until the tree is flattened.
func (t *tree) name(o types.Object) string {
	return strings.TrimPrefix(o.Pkg().Path(), t.module+"/") + "." + o.Name()
}

// load reads the declarations of a module for Linux, without compiling anything.
func (l *loader) load(dir string) (*tree, error) {
	roots, err := packages.Load(&packages.Config{
		Dir: dir, Env: append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0"),
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
	}, "./...")
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(roots) > 0 || len(roots) == 0 {
		return nil, errors.New("its packages cannot be listed")
	}
	t := &tree{
		module: roots[0].Module.Path,
		all:    map[string]*types.Package{},
		named:  map[string]types.Object{},
		stored: map[*types.Var]bool{},
	}
	for p := range packages.Postorder(roots) {
		p.Types, err = l.check(p)
		if err != nil {
			return nil, err
		}
		t.all[p.PkgPath] = p.Types
	}
	for _, p := range roots {
		l.declare(t, p)
		if err := t.findStored(p); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// declare adds the declarations of one of the module's packages to its tree.
func (l *loader) declare(t *tree, p *packages.Package) {
	l.merged[p.PkgPath] = true
	importable := p.Name != "main" && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal")
	for _, name := range p.Types.Scope().Names() {
		o := p.Types.Scope().Lookup(name)
		t.named[t.name(o)] = o
		if !importable || !o.Exported() {
			continue
		}
		t.public = append(t.public, o)
		_, isType := o.(*types.TypeName)
		if n, ok := types.Unalias(o.Type()).(*types.Named); ok && isType && n.Obj().Pkg() != nil {
			l.merged[n.Obj().Pkg().Path()] = true
		}
	}
}

// imports are those of one package.
type imports map[string]*packages.Package

// Import implements types.Importer.
func (i imports) Import(path string) (*types.Package, error) { return i[path].Types, nil }

// check returns the types of a package whose imports have been checked.
func (l *loader) check(p *packages.Package) (*types.Package, error) {
	if p.PkgPath == "unsafe" {
		return types.Unsafe, nil
	}
	var syntax []*ast.File
	for _, name := range p.GoFiles {
		f, err := l.parse(name)
		if err != nil {
			return nil, err
		}
		syntax = append(syntax, f)
	}
	cfg := types.Config{IgnoreFuncBodies: true, Importer: imports(p.Imports)}
	return cfg.Check(p.PkgPath, l.files, syntax, nil)
}

// parse returns the declarations of a file. It drops the statements, which would take most of the memory.
func (l *loader) parse(name string) (*ast.File, error) {
	if f := l.parsed[name]; f != nil {
		return f, nil
	}
	f, err := parser.ParseFile(l.files, name, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range f.Decls {
		if function, ok := decl.(*ast.FuncDecl); ok && function.Body != nil {
			function.Body.List = nil
		}
	}
	l.parsed[name] = f
	return f, nil
}
