package house

import (
	"go/ast"
	"go/build"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommandsNeedNoLinux: the commands that only talk to a node use no package of the project, however indirectly,
// that needs golang.org/x/sys/unix outside Linux. The others run or check a node.
func TestCommandsNeedNoLinux(t *testing.T) {
	mac := build.Default
	mac.GOOS = "darwin"
	withNode := []string{"cmd/internal/doctor", "cmd/internal/lab", "cmd/internal/local"}
	var open []string
	imports := map[string][]string{}
	for _, s := range sources(t) {
		built, err := mac.MatchFile(filepath.Join(root, s.dir()), path.Base(s.path))
		if err != nil {
			t.Fatal(err)
		}
		if built && !s.forTests() {
			imports[s.dir()] = append(imports[s.dir()], s.imports()...)
			if within(s.dir(), "cmd/internal") && !slices.Contains(withNode, s.dir()) &&
				!slices.Contains(open, s.dir()) {
				open = append(open, s.dir())
			}
		}
	}
	if len(open) == 0 {
		t.Fatal("found no commands")
	}
	for i := 0; i < len(open); i++ {
		if slices.Contains(imports[open[i]], "golang.org/x/sys/unix") {
			t.Errorf("%s imports golang.org/x/sys/unix, and commands use it: build that file only for Linux", open[i])
		}
		for _, imported := range imports[open[i]] {
			if dir, ours := strings.CutPrefix(imported, module+"/"); ours && !slices.Contains(open, dir) {
				open = append(open, dir)
			}
		}
	}
}

// TestLaptopHasNoNode: the binaries for other systems link nothing of a node, and their files name only what package
// syscall has there. scripts/test/laptop.sh compiles them, which takes minutes.
func TestLaptopHasNoNode(t *testing.T) {
	ofNode := regexp.MustCompile(`^(gvisor\.dev/|github\.com/hashicorp/raft|golang\.zx2c4\.com/|` +
		regexp.QuoteMeta(module) + `/(agent|raft|mesh|netstack|engine|cmd/internal/local)$)`)
	for _, system := range []string{"darwin", "windows"} {
		const format = `{{.ImportPath}}{{range .GoFiles}}{{"\t"}}{{$.Dir}}/{{.}}{{end}}` +
			`{{if and .Error .Dir}}{{"\n"}}broken: {{.Error}}{{end}}`
		// The test does not download the modules that only other systems need. With -e, Go still names their packages.
		list := exec.Command("go", "list", "-e", "-deps", "-f", format, module+"/cmd/meshswarm")
		list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH=amd64", "GOPROXY=off")
		out, err := list.CombinedOutput()
		if err != nil || strings.Contains(string(out), "\nbroken: ") {
			t.Fatalf("list the packages for %s: %v: %s", system, err, out)
		}
		offered := map[string]bool{}
		for line := range strings.SplitSeq(string(out), "\n") { // each package comes after those that it imports
			files := strings.Split(line, "\t")
			name := files[0]
			if ofNode.MatchString(name) {
				t.Errorf("the binary for %s links %s", system, name)
			}
			if name != "syscall" && !strings.HasPrefix(name, module) {
				continue
			}
			for _, file := range files[1:] {
				text, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				s := parsed(t, file, string(text))
				if name == "syscall" {
					addDeclared(offered, s.tree)
					continue
				}
				for _, used := range namesIn(s, s.tree) {
					if strings.HasPrefix(used, "syscall.") && !offered[used] {
						t.Errorf("%s uses %s, which %s lacks", file, used, system)
					}
				}
			}
		}
	}
}

// TestOtherSystemsDefineTheirCalls: where a package has files for Linux, its other files call no function that only
// those define.
func TestOtherSystemsDefineTheirCalls(t *testing.T) {
	for _, system := range []string{"darwin", "windows"} {
		context := build.Default
		context.GOOS = system
		built, omitted := map[string]bool{}, map[string]bool{}
		var portable []source

		for _, s := range laptopSources(t, system) {
			matches, err := context.MatchFile(filepath.Join(root, s.dir()), path.Base(s.path))
			if err != nil {
				t.Fatal(err)
			}

			functions := omitted
			if matches {
				functions = built
				portable = append(portable, s)
			}
			for _, d := range s.tree.Decls {
				if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil {
					functions[s.dir()+"."+f.Name.Name] = true
				}
			}
		}

		for _, s := range portable {
			for _, name := range plainCalls(s.tree) {
				if key := s.dir() + "." + name; omitted[key] && !built[key] {
					t.Errorf("%s calls %s, which no file for %s defines", s.path, name, system)
				}
			}
		}
	}
}

// laptopSources returns the files of the project's packages in the binary for a system, whatever their constraints.
func laptopSources(t *testing.T, system string) []source {
	list := exec.Command("go", "list", "-e", "-deps", module+"/cmd/meshswarm")
	list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH=amd64", "GOPROXY=off")
	out, err := list.Output()
	if err != nil {
		t.Fatalf("list the packages for %s: %v", system, err)
	}

	linked := strings.Fields(string(out))
	return slices.DeleteFunc(sources(t), func(s source) bool {
		return s.test() || !slices.Contains(linked, module+"/"+s.dir())
	})
}

// plainCalls returns the names that a file calls without a package or a receiver.
func plainCalls(file *ast.File) (names []string) {
	for n := range ast.Preorder(file) {
		if call, ok := n.(*ast.CallExpr); ok {
			if name, ok := call.Fun.(*ast.Ident); ok {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

// addDeclared adds the top-level names of a file, like "syscall.Kill".
func addDeclared(names map[string]bool, f *ast.File) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil {
				names[f.Name.Name+"."+n.Name.Name] = true
			}
		case *ast.TypeSpec:
			names[f.Name.Name+"."+n.Name.Name] = true
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names[f.Name.Name+"."+name.Name] = true
			}
		default:
			return true
		}
		return false
	})
}
