package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Limits for the files. They allow 400 services of 70 nodes each. Larger files are a mistake, or an attack.
const (
	maxFile  = 4 << 20  // bytes of one file
	maxFiles = 200      // files, counted as often as they are included
	maxNodes = 30_000   // YAML nodes, with aliases, merges and extends expanded
	maxText  = 32 << 20 // bytes of their text
	maxDepth = 50       // levels of nodes
)

// sourceFiles are the parsed files. They are read before compose-go reads them, to limit their size and to find the
// lines of errors.
type sourceFiles struct {
	files  []*sourceFile
	visits int
	total  size
	lookup func(string) (string, bool)
	sealed bool     // see Source
	notes  []string // notes on the variables of included files
	own    []string // see ownDirs
	// included maps the name of an included file's variable, and the value that compose-go reads for it, to the correct
	// value. They differ if compose-go truncates the value at a "$".
	included map[[2]string]string
	// env and envSources are those of the load.
	env        map[string]string
	envSources *envSources
}

// sourceFile is a parsed file. A file may have several documents, which are merged.
type sourceFile struct {
	name string // the path for messages
	path string // absolute, or "-"
	docs []*yaml.Node
}

// size is the size of a node with its aliases expanded.
type size struct{ nodes, text int }

func (s *size) add(o size) { s.nodes, s.text = s.nodes+o.nodes, s.text+o.text }

func (s size) fits() bool { return s.nodes <= maxNodes && s.text <= maxText }

var errTooLarge = fmt.Errorf("with its aliases, merges and extends expanded it has more than %d nodes or %d MiB: "+
	"shorten it, or deploy it as several stacks", maxNodes, maxText>>20)

// readLimited reads a regular file (or a pipe) of at most max bytes.
func readLimited(path string, max int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory", path)
	case info.Mode()&os.ModeCharDevice != 0 && path != os.DevNull:
		return nil, fmt.Errorf("%s is a device, not a file", path)
	}
	return readAll(f, path, max)
}

func readAll(r io.Reader, name string, max int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, max+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if int64(len(text)) > max {
		return nil, fmt.Errorf("%s has more than %d KiB", name, max>>10)
	}
	return text, nil
}

// add parses a file, and those that it includes and extends. dir is what its relative paths start from.
func (s *sourceFiles) add(path, dir string, text []byte) error {
	s.visits++
	if s.visits > maxFiles {
		return fmt.Errorf("the files include or extend one another more than %d times: is there a cycle?", maxFiles)
	}
	f := s.file(path)
	if f == nil {
		if text == nil {
			var err error
			if text, err = readLimited(path, maxFile); err != nil {
				return err
			}
			if text, err = decoded(path, text); err != nil {
				return err
			}
		}
		f = &sourceFile{name: displayPath(path), path: path}
		budget := &parseBudget{text: bytes.NewReader(text)}
		decoder := yaml.NewDecoder(budget)
		for {
			var doc yaml.Node
			err := decoder.Decode(&doc)
			if budget.exceeded {
				return fmt.Errorf("%s: %w", f.name, errTooLarge)
			}
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				return yamlError(f, string(text), err)
			}
			f.docs = append(f.docs, &doc)
		}
		s.files = append(s.files, f)
	}
	for _, doc := range f.docs {
		if err := s.measure(f, doc); err != nil {
			return err
		}
		if err := s.follow(doc, path, dir); err != nil {
			return err
		}
	}
	return nil
}

func (s *sourceFiles) file(path string) *sourceFile {
	for _, f := range s.files {
		if f.path == path {
			return f
		}
	}
	return nil
}

// displayPath returns the shortest form of a path.
func displayPath(path string) string {
	if path == stdin {
		return "standard input"
	}
	wd, err := os.Getwd()
	if err != nil {
		return path
	}
	rel, err := filepath.Rel(wd, path)
	if err != nil || len(rel) > len(path) {
		return path
	}
	return rel
}

func (s *sourceFiles) measure(f *sourceFile, doc *yaml.Node) error {
	w := measurer{known: map[*yaml.Node]size{}, open: map[*yaml.Node]bool{}}
	cost, err := w.of(doc, 0)
	if err != nil {
		return fmt.Errorf("%s:%w", f.name, err)
	}
	s.total.add(cost)
	s.total.add(extendsCost(doc, &w))
	if !s.total.fits() {
		return fmt.Errorf("%s: %w", f.name, errTooLarge)
	}
	return nil
}

// ports matches what looks like a range of published ports: 8000-8010:80/tcp.
var ports = lazyregexp.New(`^(?:[\d.]+:|\[[\da-f:]+\]:)?(\d{1,5})-(\d{1,5})(?::\d{1,5}(?:-\d{1,5})?)?(?:/\w+)?$`)

// portCount is the number of additional entries that a range of ports becomes.
func portCount(text string) int {
	if len(text) > 50 || !strings.Contains(text, "-") {
		return 0
	}
	r := ports.FindStringSubmatch(text)
	if r == nil {
		return 0
	}
	first, _ := strconv.Atoi(r[1])
	last, _ := strconv.Atoi(r[2])
	return max(0, last-first)
}

// measurer computes the sizes of nodes. It visits each node once, however many aliases refer to it.
type measurer struct {
	known map[*yaml.Node]size
	open  map[*yaml.Node]bool
}

func (w *measurer) of(n *yaml.Node, depth int) (size, error) {
	if done, ok := w.known[n]; ok {
		return done, nil
	}
	if depth > maxDepth {
		return size{}, fmt.Errorf("%d: more than %d levels deep", n.Line, maxDepth)
	}
	if n.Kind == yaml.AliasNode {
		if w.open[n.Alias] {
			return size{}, fmt.Errorf("%d: alias *%s contains itself", n.Line, n.Value)
		}
		return w.of(n.Alias, depth+1)
	}
	w.open[n] = true
	sum := size{1 + portCount(n.Value), len(n.Value)}
	for _, child := range n.Content {
		c, err := w.of(child, depth+1)
		if err != nil {
			return size{}, err
		}
		sum.add(c)
		if !sum.fits() {
			return size{}, fmt.Errorf("%d: %w", n.Line, errTooLarge)
		}
	}
	delete(w.open, n)
	w.known[n] = sum
	return sum, nil
}

// extendsCost is the size of what services inherit from others in the same document. In a chain of n services, each has
// the content of all before it.
func extendsCost(doc *yaml.Node, w *measurer) size {
	services := workloads(doc)
	if services == nil {
		return size{}
	}
	var total size
	whole := map[string]size{}
	var cost func(name string, depth int) size
	cost = func(name string, depth int) size {
		if c, ok := whole[name]; ok || depth > maxNodes {
			return c
		}
		whole[name] = size{} // stops at a cycle, which compose-go reports
		service := child(services, name)
		if service == nil {
			return size{}
		}
		own := w.known[service]
		base, file := extended(service)
		if base != "" && file == "" {
			c := cost(base, depth+1)
			total.add(c)
			own.add(c)
		}
		whole[name] = own
		return own
	}
	for i := 0; i+1 < len(services.Content); i += 2 {
		cost(services.Content[i].Value, 0)
		if !total.fits() {
			break
		}
	}
	return total
}

// extended returns the service that a service extends, and its file; "" for the same file.
func extended(service *yaml.Node) (name, file string) {
	n := child(service, "extends")
	switch {
	case n == nil:
		return "", ""
	case n.Kind == yaml.ScalarNode:
		return n.Value, ""
	}
	return scalar(child(n, "service")), scalar(child(n, "file"))
}
