// Command apidiff prints the incompatible changes between the Go APIs of two trees of a module (scripts/apidiff.sh).
//
// The command of the same name in golang.org/x/exp compares one package at a time, and types of other packages only by
// name. It misses changes of an internal type that an alias or a signature exposes, and reports a type that has moved
// and left an alias. So this command presents the whole module to the apidiff library as a single package.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// exported is the prefix that makes a name like "raft/state.View" an exported one.
const exported = "API:"

// newLevel is the only change that is allowed: this constant is the newest level that a version knows.
const newLevel = "raft/state.Level: value changed"

// noise matches what flatten adds to messages: that prefix, and the packages before a method's receiver.
var noise = regexp.MustCompile(`^` + exported + `|^\S*\.(\(\*)?module\.`)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apidiff OLD_DIRECTORY NEW_DIRECTORY")
	}
	broken, err := compare(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	if len(broken) > 0 {
		fmt.Println(strings.Join(broken, "\n"))
		log.Fatal("apidiff: these changes break programs that import the module. Leave an alias for a name that " +
			"moves, and add a new function, field or interface instead of changing a released one.")
	}
}

// compare returns the incompatible changes.
func compare(oldDir, newDir string) (broken []string, _ error) {
	var trees []*tree
	merged := map[string]bool{}
	for _, dir := range []string{oldDir, newDir} {
		t, err := load(dir, merged)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", dir, err)
		}
		trees = append(trees, t)
	}
	for _, c := range apidiff.Changes(trees[0].flatten(merged), trees[1].flatten(merged)).Changes {
		if text := noise.ReplaceAllString(c.Message, "$1"); !c.Compatible && !strings.HasPrefix(text, newLevel) {
			broken = append(broken, text)
		}
	}
	return broken, nil
}

// tree is one version of the module.
type tree struct {
	module string
	all    map[string]*types.Package // with the dependencies, by path
	public []types.Object
}

// load reads the declarations of a module for Linux, without compiling anything. It adds to merged the packages whose
// types are compared member by member: the module's own, and those of the types that it exports under an alias.
func load(dir string, merged map[string]bool) (*tree, error) {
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
	t, files := &tree{module: roots[0].Module.Path, all: map[string]*types.Package{}}, token.NewFileSet()
	for p := range packages.Postorder(roots) {
		if p.Types, err = check(files, p); err != nil {
			return nil, err
		}
		t.all[p.PkgPath] = p.Types
	}
	for _, p := range roots {
		merged[p.PkgPath] = true
		if p.Name == "main" || slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			continue
		}
		for _, name := range p.Types.Scope().Names() {
			o := p.Types.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			t.public = append(t.public, o)
			_, isType := o.(*types.TypeName)
			if n, ok := types.Unalias(o.Type()).(*types.Named); ok && isType && n.Obj().Pkg() != nil {
				merged[n.Obj().Pkg().Path()] = true
			}
		}
	}
	return t, nil
}

// imports are those of one package.
type imports map[string]*packages.Package

// Import implements types.Importer.
func (i imports) Import(path string) (*types.Package, error) { return i[path].Types, nil }

// check returns the types of a package whose imports have been checked.
func check(files *token.FileSet, p *packages.Package) (*types.Package, error) {
	if p.PkgPath == "unsafe" {
		return types.Unsafe, nil
	}
	var syntax []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		syntax = append(syntax, f)
	}
	cfg := types.Config{IgnoreFuncBodies: true, Importer: imports(p.Imports)}
	return cfg.Check(p.PkgPath, files, syntax, nil)
}

// flatten returns one package that exports all public names. The types of the merged packages move into it as
// unexported ones, which apidiff pairs by where the API uses them, whatever their names are.
func (t *tree) flatten(merged map[string]bool) *types.Package {
	flat := types.NewPackage("module", "module")
	name := func(o types.Object) string { return strings.TrimPrefix(o.Pkg().Path(), t.module+"/") + "." + o.Name() }
	for _, o := range t.public {
		switch as := exported + name(o); o := o.(type) {
		case *types.Const:
			flat.Scope().Insert(types.NewConst(o.Pos(), flat, as, o.Type(), o.Val()))
		case *types.Var:
			flat.Scope().Insert(types.NewVar(o.Pos(), flat, as, o.Type()))
		case *types.Func:
			flat.Scope().Insert(types.NewFunc(o.Pos(), flat, as, o.Signature()))
		case *types.TypeName:
			flat.Scope().Insert(types.NewTypeName(o.Pos(), flat, as, o.Type()))
		}
	}
	for path, p := range t.all {
		for _, n := range p.Scope().Names() {
			if o, ok := p.Scope().Lookup(n).(*types.TypeName); ok && merged[path] {
				*o = *types.NewTypeName(o.Pos(), flat, name(o), o.Type())
			}
		}
	}
	return flat
}
