package integration

import (
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/meshswarm/meshswarm"

// adopted is another project's code with changes. It keeps its form, so that upstream corrections can be adopted.
const adopted = "mesh/device/"

// source is one Go file of the repository.
type source struct {
	path string // slashes, from the root
	text []byte
	tree *ast.File
	set  *token.FileSet
}

func (s source) dir() string         { return path.Dir(s.path) }
func (s source) test() bool          { return strings.HasSuffix(s.path, "_test.go") }
func (s source) line(n ast.Node) int { return s.set.Position(n.Pos()).Line }

func (s source) imports() []string {
	var list []string
	for _, i := range s.tree.Imports {
		list = append(list, strings.Trim(i.Path.Value, `"`))
	}
	return list
}

// sources returns every Go file of the repository.
func sources(t *testing.T) []source {
	t.Helper()
	list, err := parseSources()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) < 10 {
		t.Fatalf("found only %d Go files", len(list))
	}
	return slices.Clone(list)
}

var parseSources = sync.OnceValues(func() ([]source, error) {
	var list []source
	root := os.DirFS("..")
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || name == "bin") {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		set := token.NewFileSet()
		tree, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		list = append(list, source{name, text, tree, set})
		return nil
	})
	return list, err
})

func TestHouseGofmt(t *testing.T) {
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

// TestHousePackageDoc: each package has one package comment, in one file.
func TestHousePackageDoc(t *testing.T) {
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

// room returns the room that a folder belongs to: the longest entry of rooms that contains it.
func room(dir string) string {
	best := ""
	for name := range rooms {
		if (dir == name || strings.HasPrefix(dir, name+"/")) && len(name) > len(best) {
			best = name
		}
	}
	return best
}

// rooms lists which rooms each room may import. This is the one-way order of ARCHITECTURE.md: cmd → agent → the others.
// The rooms in agent import each other only as listed, and none imports agent itself. Those of leaves are not repeated.
var rooms = parseRooms(`
cmd:             cmd/compose agent agent/api agent/engine agent/parent agent/program agent/sandbox agent/userns
                 cmd/dashboard raft/state sched cmd/health agent/access
cmd/compose:
cmd/dashboard:   agent/api cmd/health
cmd/health:      agent/api
agent:           agent/api agent/cfssl agent/csi agent/discovery agent/dispatch agent/docker agent/engine
                 agent/handover agent/image agent/manager agent/parent agent/program agent/rpc agent/sandbox
                 agent/secretdriver agent/stats agent/task mesh mesh/relay netstack raft raft/state sched secrets
                 agent/access
agent/access:    raft/state
agent/api:       agent/access agent/handover raft/state
agent/cfssl:     raft/state secrets
agent/csi:       agent/task raft/state
agent/discovery: agent/rpc raft/state
agent/dispatch:  agent/rpc raft/state sched/assign secrets
agent/engine:    agent/engine/images agent/sandbox raft/state
agent/engine/images:
agent/docker:    agent/image agent/sandbox agent/task raft/state
agent/handover:
agent/image:
agent/parent:    agent/handover agent/sandbox
agent/program:
agent/manager:   agent/api agent/discovery agent/dispatch agent/rpc mesh/relay raft raft/state sched
                 sched/assign secrets
agent/rpc:       mesh/relay raft/state secrets
agent/sandbox:
agent/secretdriver: raft/state
agent/stats:     agent/api agent/handover raft/state
agent/task:      raft/state
sched:           raft/state
sched/assign:    raft/state
raft:            raft/state
raft/state:
mesh:            mesh/relay
mesh/relay:
netstack:        netstack/dns netstack/packet
netstack/dns:
netstack/packet:
secrets:
examples:
integration:
agent/ctxtime:
agent/userns:
secrets/durable:

# A compromised node for tests, made of the real one's client.
integration/evil:  agent/dispatch agent/rpc raft/state secrets
# Separate modules.
dist:
integration/bench: mesh netstack
`)

// leaves are small rooms without imports: waiting with a context, user namespaces, and files that survive a crash. The
// value is the folder whose rooms may import them, empty for all.
var leaves = map[string]string{"agent/ctxtime": "agent", "agent/userns": "agent", "secrets/durable": ""}

func mayImport(from, to string) bool {
	above, leaf := leaves[to]
	return from == to || slices.Contains(rooms[from], to) || leaf && strings.HasPrefix(from, above)
}

func parseRooms(table string) map[string][]string {
	rooms := map[string][]string{}
	name := ""
	for line := range strings.Lines(table) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		if before, after, found := strings.Cut(line, ":"); found {
			name, line = before, after
			rooms[name] = nil
		}
		rooms[name] = append(rooms[name], strings.Fields(line)...)
	}
	delete(rooms, "")
	return rooms
}

// TestHouseImportOrder: a room imports only the rooms that are listed for it. Only tests may use the in-memory doubles
// ("…test" packages) of other rooms; integration tests may use everything.
func TestHouseImportOrder(t *testing.T) {
	for _, s := range sources(t) {
		from := room(s.dir())
		if from == "" {
			t.Errorf("%s belongs to no room: put its folder into rooms and ARCHITECTURE.md", s.path)
			continue
		}
		if s.test() && from == "integration" {
			continue
		}
		for _, imported := range s.imports() {
			rel, ours := strings.CutPrefix(imported, module+"/")
			if !ours {
				continue
			}
			if strings.HasSuffix(rel, "test") {
				if !s.test() && !strings.HasSuffix(s.dir(), "test") {
					t.Errorf("%s imports the test double %s", s.path, rel)
				}
				continue
			}
			if !mayImport(from, room(rel)) {
				t.Errorf("%s imports %s: room %s may import %v", s.path, rel, from, rooms[from])
			}
		}
	}
}

// forbidden lists modules that only some rooms may import. Of WireGuard, netstack may only use the device interface
// that it shares with mesh. The last two would pull the whole engine into the program.
var forbidden = []struct {
	what  *regexp.Regexp
	rooms []string
}{
	{regexp.MustCompile(`^github\.com/hashicorp/raft(-.*)?(/|$)`), []string{"raft"}},
	{regexp.MustCompile(`^gvisor\.dev/`), []string{"netstack", "netstack/packet", "agent/engine"}},
	{regexp.MustCompile(`^golang\.zx2c4\.com/wireguard/tun$`), []string{"mesh", "netstack"}},
	{regexp.MustCompile(`^golang\.zx2c4\.com/wireguard(/([^t]|t[^u]).*)?$`), []string{"mesh"}},
	{regexp.MustCompile(`^github\.com/docker/docker/api/server$`), nil},
	{regexp.MustCompile(`^github\.com/docker/docker/(libnetwork|daemon)(/|$)`), nil},
}

func TestHouseForbiddenImports(t *testing.T) {
	for _, s := range sources(t) {
		in := room(s.dir())
		if in == "integration" && s.test() {
			continue
		}
		for _, imported := range s.imports() {
			if !permitted(in, imported) {
				t.Errorf("%s imports %s, which room %s must not", s.path, imported, in)
			}
		}
	}
}

func permitted(room, imported string) bool {
	for _, f := range forbidden {
		if f.what.MatchString(imported) && !slices.Contains(f.rooms, room) {
			return false
		}
	}
	return true
}

// TestHouseBubbles: package bubbletest says why tests do not make bubbles themselves.
func TestHouseBubbles(t *testing.T) {
	direct := regexp.MustCompile(`\bsynctest\.Test\(`)
	for _, s := range sources(t) {
		if s.dir() != "integration/bubbletest" && direct.Match(s.text) {
			t.Errorf("%s calls synctest.Test, which can crash under the race detector: use bubbletest.Test", s.path)
		}
	}
}

// TestHouseNoSleep: tests wait by polling with a deadline. Any other sleep is too short on a busy machine, or longer
// than necessary.
func TestHouseNoSleep(t *testing.T) {
	for _, s := range sources(t) {
		if !s.test() && !strings.HasSuffix(s.dir(), "test") {
			continue
		}
		for _, sleep := range sleeps(s.tree) {
			t.Errorf("%s:%d: waits by sleeping: poll with a deadline", s.path, s.line(sleep))
		}
	}
}

// sleeps finds the uses of time.Sleep outside loops that check a deadline.
func sleeps(tree ast.Node) []ast.Node {
	var found []ast.Node
	ast.Inspect(tree, func(n ast.Node) bool {
		if loop, ok := n.(*ast.ForStmt); ok && polls(loop) {
			return false
		}
		if isCall(n, "Sleep") {
			found = append(found, n)
		}
		return true
	})
	return found
}

// polls reports whether a loop checks the time.
func polls(loop *ast.ForStmt) bool {
	found := false
	ast.Inspect(loop, func(n ast.Node) bool {
		found = found || isCall(n, "Now") || isCall(n, "Since")
		return !found
	})
	return found
}

// isCall reports whether a node is time.name.
func isCall(n ast.Node, name string) bool {
	sel, ok := n.(*ast.SelectorExpr)
	if !ok || sel.Sel.Name != name {
		return false
	}
	x, ok := sel.X.(*ast.Ident)
	return ok && x.Name == "time"
}

// marks are words for unfinished work, written so that this file does not contain them.
var marks = regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X|not imple` + `mented)\b|panic\("contr` + `act"\)`)

func TestHouseNothingLeftUndone(t *testing.T) {
	for _, s := range sources(t) {
		if strings.HasPrefix(s.path, adopted) {
			continue
		}
		for i, line := range strings.Split(string(s.text), "\n") {
			if found := marks.FindString(line); found != "" {
				t.Errorf("%s:%d: %q: finish it, or tell the user what does not exist", s.path, i+1, found)
			}
		}
	}
}

// TestHouseExportedDocumented: every exported name has a comment, or is in a group that has one: a block in
// parentheses, or functions of one line each without a gap.
func TestHouseExportedDocumented(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || s.tree.Name.Name == "main" || strings.HasPrefix(s.path, adopted) {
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
		if d.Doc == nil && d.Name.IsExported() &&
			(d.Recv == nil || exportedReceiver(d.Recv) && !wellKnown[d.Name.Name]) {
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

// reasons finds the modules that a row of ARCHITECTURE.md's table gives a reason for.
var reasons = regexp.MustCompile(`(?:^\| |, )([a-z0-9.-]+\.[a-z]+(?:/[A-Za-z0-9._-]+)+)`)

// TestHouseArchitecture: ARCHITECTURE.md names every room, and has a reason for every imported module, and for no
// other.
func TestHouseArchitecture(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	for name := range rooms {
		if !strings.Contains(string(text), "`"+name) {
			t.Errorf("ARCHITECTURE.md does not name room %s", name)
		}
	}
	modules := requiredModules(t)
	seen := map[string]bool{}
	for _, s := range sources(t) {
		for _, imported := range s.imports() {
			for _, m := range modules {
				if (imported == m || strings.HasPrefix(imported, m+"/")) && !seen[m] {
					seen[m] = true
					if !strings.Contains(string(text), m) {
						t.Errorf("ARCHITECTURE.md has no reason for %s, which %s imports", m, s.path)
					}
				}
			}
		}
	}
	_, table, _ := strings.Cut(string(text), "## Direct dependencies")
	table, _, _ = strings.Cut(table, "\n## ")
	for line := range strings.Lines(table) {
		row, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " |")
		for _, m := range reasons.FindAllStringSubmatch("| "+row, -1) {
			if !seen[m[1]] {
				t.Errorf("ARCHITECTURE.md gives a reason for %s, which nothing imports", m[1])
			}
		}
	}
}

// requiredModules lists the direct and indirect requirements in go.mod.
func requiredModules(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) >= 2 && strings.HasPrefix(words[1], "v") && strings.Contains(words[0], ".") {
			list = append(list, words[0])
		}
	}
	if len(list) < 10 {
		t.Fatalf("found only %d modules in go.mod", len(list))
	}
	return list
}
