package house

import (
	"fmt"
	"go/ast"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releasedtest"
)

// TestReleasedNames: other programs may import our packages, so a name that a release exports stays, also that of a
// method or a field. One that moves leaves an alias behind. Signatures are not compared.
func TestReleasedNames(t *testing.T) {
	names := exportedNames(append(sources(t), aliasedSources(t)...))
	maps.DeleteFunc(names, func(name, _ string) bool { return strings.HasPrefix(name, aliased) })
	for typ, methods := range withdrawn {
		for method := range strings.FieldsSeq(methods) {
			if _, there := names[typ+"."+method]; there {
				t.Errorf("%s.%s is not withdrawn", typ, method)
			} else if os.Getenv("UPDATE_RELEASED") == "" {
				names[typ+"."+method] = ""
			}
		}
	}
	releasedtest.Check(t, "names", names, nil)
	if t.Failed() {
		t.Log("A name that has moved or is renamed leaves an alias: type Old = New, or a function that calls the new " +
			"one.")
	}
}

// withdrawn are the only released methods that are gone. They were inner parts of wireguard-go's device.
var withdrawn = map[string]string{
	"mesh/device.Device": `Bind BindClose BindUpdate ConsumeMessageInitiation ConsumeMessageResponse
		CreateMessageInitiation CreateMessageResponse DeleteKeypair Down NewPeer RemoveAllPeers RoutineTUNEventReader
		SendHandshakeCookie SendKeepalivesToPeersWithCurrentKeypair`,
	"mesh/device.Peer": `BeginSymmetricSession ExpireCurrentKeypairs ReceivedWithKeypair SendHandshakeResponse Start
		Stop ZeroAndFlushAll`,
}

// aliased is a package of another module. Released types are aliases of its types, so it has their members.
const aliased = "golang.zx2c4.com/wireguard/device"

func aliasedSources(t *testing.T) (list []source) {
	t.Helper()
	const format = `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	files, err := exec.Command("go", "list", "-f", format, aliased).Output()
	if err != nil {
		t.Fatalf("list the files of %s: %v", aliased, err)
	}
	for file := range strings.SplitSeq(strings.TrimSpace(string(files)), "\n") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, parsed(t, path.Join(aliased, path.Base(file)), string(text)))
	}
	return list
}

// exportedNames returns the names of importable packages, like "raft/state.Level" and "raft/state.View.Level", as keys.
func exportedNames(all []source) map[string]string {
	x := exports{names: map[string]bool{}, members: map[string][]string{}, inherits: map[string][]string{}}
	for _, s := range all {
		if !s.test() && s.tree.Name.Name != "main" {
			x.addFile(s)
		}
	}
	names := map[string]string{}
	for name := range x.names {
		if !strings.Contains("/"+strings.Replace(name, ".", "/", 1), "/internal/") {
			names[name] = ""
			for _, member := range x.membersOf(name, nil) {
				names[name+"."+member] = ""
			}
		}
	}
	return names
}

// exports collects names. The keys are like "raft/state.View".
type exports struct {
	names map[string]bool
	// members are the exported methods and fields of a type. It also has those of the types in inherits, which it
	// embeds, or is an alias of.
	members, inherits map[string][]string
}

func (x exports) addFile(s source) {
	add := func(name *ast.Ident) {
		if name.IsExported() {
			x.names[s.dir()+"."+name.Name] = true
		}
	}
	for _, decl := range s.tree.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				add(d.Name)
			} else {
				x.addMember(typeName(s, d.Recv.List[0].Type), d.Name.Name)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					add(spec.Name)
					x.addType(s, spec)
				case *ast.ValueSpec:
					for _, name := range spec.Names {
						add(name)
					}
				}
			}
		}
	}
}

func (x exports) addType(s source, spec *ast.TypeSpec) {
	name := s.dir() + "." + spec.Name.Name
	var fields []*ast.Field
	switch t := spec.Type.(type) {
	case *ast.StructType:
		fields = t.Fields.List
	case *ast.InterfaceType:
		fields = t.Methods.List
	default:
		if spec.Assign.IsValid() {
			x.inherits[name] = append(x.inherits[name], typeName(s, t))
		}
	}
	for _, f := range fields {
		for _, field := range f.Names {
			x.addMember(name, field.Name)
		}
		if len(f.Names) == 0 {
			embedded := typeName(s, f.Type)
			x.inherits[name] = append(x.inherits[name], embedded)
			if _, isStruct := spec.Type.(*ast.StructType); isStruct {
				x.addMember(name, strings.TrimPrefix(path.Ext(embedded), "."))
			}
		}
	}
}

func (x exports) addMember(typ, name string) {
	if ast.IsExported(name) {
		x.members[typ] = append(x.members[typ], name)
	}
}

// membersOf returns a type's own members and those that it inherits. seen ends circles of embedded pointers.
func (x exports) membersOf(typ string, seen []string) []string {
	if slices.Contains(seen, typ) {
		return nil
	}
	list := slices.Clone(x.members[typ])
	for _, other := range x.inherits[typ] {
		list = append(list, x.membersOf(other, append(seen, typ))...)
	}
	return list
}

// typeName returns the key of a named type, or of a pointer to one; "" for other types.
func typeName(s source, typ ast.Expr) string {
	switch t := typ.(type) {
	case *ast.StarExpr:
		return typeName(s, t.X)
	case *ast.IndexExpr:
		return typeName(s, t.X)
	case *ast.IndexListExpr:
		return typeName(s, t.X)
	case *ast.Ident:
		return s.dir() + "." + t.Name
	case *ast.SelectorExpr:
		pkg := fmt.Sprint(t.X)
		for i, imported := range s.imports() {
			as := s.tree.Imports[i].Name
			if as == nil && path.Base(imported) == pkg || as != nil && as.Name == pkg {
				return strings.TrimPrefix(imported, module+"/") + "." + t.Sel.Name
			}
		}
		return "?." + t.Sel.Name
	}
	return ""
}

// complaints is a test that only records its errors.
type complaints struct {
	testing.TB
	gone []string
}

func (c *complaints) Errorf(_ string, args ...any) { c.gone = append(c.gone, fmt.Sprint(args[0])) }

func TestReleasedNamesFindsLosses(t *testing.T) {
	const (
		values  = "const C, c = 1, 2\nvar V int\nfunc F() {}\n"
		typ     = "type T struct{ X, y int }\nfunc (*T) M() {}\n"
		other   = "type I interface{ Do() }\n"
		imports = `import "` + module + `/internal/moved";`
	)
	t.Chdir(t.TempDir())
	t.Setenv("UPDATE_RELEASED", "first")
	releasedtest.Check(t, "names", exportedNames([]source{
		parsed(t, "a/a.go", "package a\n"+values+typ+other),
		parsed(t, "a/a_test.go", "package a\nfunc TestA() {}"),
		parsed(t, "a/internal/b/b.go", "package b\nfunc B() {}"),
		parsed(t, "internal/b.go", "package b\nfunc B() {}"),
		parsed(t, "cmd/main.go", "package main\nfunc Run() {}"),
	}), nil)
	t.Setenv("UPDATE_RELEASED", "")
	moved := parsed(t, "internal/moved/moved.go", "package moved\n"+typ)
	for _, c := range []struct{ name, now, gone string }{
		{"more than before", values + typ + other + "func G() {}", ""},
		{"values and functions", "func f() {}\n" + typ + other, "a.C a.F a.V"},
		{"a type", values + other, "a.T a.T.M a.T.X"},
		{"members", values + "type T struct{ x int }\ntype I interface{}", "a.I.Do a.T.M a.T.X"},
		{"members of an embedded type", values + other + "type T struct{ *u }\n" +
			"type u struct{ *T; X int }\nfunc (u) M() {}", ""},
		{"moved, with an alias", imports + "type T = moved.T\n" + values + other, ""},
	} {
		got := &complaints{TB: t}
		releasedtest.Check(got, "names", exportedNames([]source{parsed(t, "a/a.go", "package a\n"+c.now), moved}), nil)
		if gone := strings.Join(got.gone, " "); gone != c.gone {
			t.Errorf("%s: %q are gone, not %q", c.name, gone, c.gone)
		}
	}
}
