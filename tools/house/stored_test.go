package house

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"
)

// otherJSON lists types with json tags that need no golden file, or whole packages, each with the reason.
var otherJSON = map[string]string{
	"cfssl":                      "the API of CFSSL",
	"secretdriver":               "the protocol of Docker's secret drivers",
	"dnszone":                    "the API of Cloudflare",
	"zonetest":                   "the API of Cloudflare",
	"goldentest":                 "only tests write it",
	"apiserver.containerSummary": "Docker's API",
	"imagecopy.Message":          "Docker's API",
	"imagecopy.descriptor":       "the format of images",
	"imagecopy.document":         "the format of images",
	"imagestore.manifestOrIndex": "the format of images",
	"engine.runtimeStats":        "the output of OCI runtimes",
	"server":                     "between a page and the program that has served it",
	"checkup.Line":               "output for users, which the scripts of the command line check",
	"devices.Problem":            "a label that only messages read; sched/testdata/devices_volume.txt has its form",
	"health.Problem":             "output for users, which the scripts of the command line check",
	"web.requestJSON":            "output for users, which the scripts of the command line check",
	"local.readyMessage":         "between two processes of the same program",
	"copier":                     "between two processes of the same program",
	"seed.request":               "between two processes of the same program",
	"seed.answer":                "between two processes of the same program",
	"seed.Update":                "between two processes of the same program",
	"seed.Result":                "between two processes of the same program",
	"gofer":                      "between two processes of the same program",
	"pause.report":               "between two processes of the same program",
	"pause.Outcome":              "between two processes of the same program",
}

// TestStoredTypes: the golden files have all types that are stored or sent as JSON, so that a new file or message
// cannot be forgotten. A type with json tags counts as covered if a golden_test.go names it, or another type that
// contains it.
func TestStoredTypes(t *testing.T) {
	for _, missing := range uncoveredTypes(sources(t)) {
		t.Errorf("%s: add it to the package's golden_test.go, or to otherJSON with a reason", missing)
	}
}

// uncoveredTypes returns the types that are missing in the golden tests, with their places.
func uncoveredTypes(all []source) (missing []string) {
	covered := coveredTypes(all)
	for _, s := range all {
		top, _, _ := strings.Cut(s.path, "/")
		if s.test() || top == "integration" || top == "examples" {
			continue
		}
		for name, spec := range declaredTypes(s) {
			if hasJSONTag(spec) && !covered[name] && otherJSON[name] == "" && otherJSON[s.tree.Name.Name] == "" {
				missing = append(missing, fmt.Sprintf("%s:%d: no golden file has %s", s.path, s.line(spec), name))
			}
		}
	}
	return missing
}

// TestStoredTypesFindsUncovered: a type is covered if a golden test names it, or a type that contains it.
func TestStoredTypesFindsUncovered(t *testing.T) {
	var all []source
	for name, text := range map[string]string{
		"a/golden_test.go": "package a\nvar _ = check[message]()",
		"a/messages.go": "package a\ntype message struct { Parts []b.Part `json:\"Parts\"` }\n" +
			"type forgotten struct { ID string `json:\"ID\"` }\ntype internal struct { id string }",
		"b/part.go": "package b\ntype Part struct { ID string `json:\"ID\"` }",
	} {
		set := token.NewFileSet()
		tree, err := parser.ParseFile(set, name, text, 0)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, source{name, []byte(text), tree, set})
	}
	want := []string{"a/messages.go:3: no golden file has a.forgotten"}
	if got := uncoveredTypes(all); !slices.Equal(got, want) {
		t.Errorf("%q, not %q", got, want)
	}
}

// coveredTypes returns the types that the golden tests name, and all types in them, as "package.Type".
func coveredTypes(all []source) map[string]bool {
	var named []string
	parts := map[string][]string{}
	for _, s := range all {
		if path.Base(s.path) == "golden_test.go" {
			named = append(named, namesIn(s, s.tree)...)
		}
		for name, spec := range declaredTypes(s) {
			parts[name] = namesIn(s, spec.Type)
		}
	}
	covered := map[string]bool{}
	for len(named) > 0 {
		name := named[0]
		named = named[1:]
		if !covered[name] {
			covered[name] = true
			named = append(named, parts[name]...)
		}
	}
	return covered
}

func declaredTypes(s source) map[string]*ast.TypeSpec {
	types := map[string]*ast.TypeSpec{}
	ast.Inspect(s.tree, func(n ast.Node) bool {
		if spec, ok := n.(*ast.TypeSpec); ok {
			types[s.tree.Name.Name+"."+spec.Name.Name] = spec
		}
		return true
	})
	return types
}

// namesIn returns the names in a piece of code as "package.Name", without those of fields.
func namesIn(s source, code ast.Node) (names []string) {
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			names = append(names, namesIn(s, n.Type)...)
			return false
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok {
				names = append(names, pkg.Name+"."+n.Sel.Name)
				return false
			}
		case *ast.Ident:
			names = append(names, s.tree.Name.Name+"."+n.Name)
		}
		return true
	})
	return names
}

func hasJSONTag(spec *ast.TypeSpec) bool {
	of, ok := spec.Type.(*ast.StructType)
	return ok && slices.ContainsFunc(of.Fields.List, func(f *ast.Field) bool {
		return f.Tag != nil && strings.Contains(f.Tag.Value, `json:"`)
	})
}
