package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// root is the top node of a document.
func root(doc *yaml.Node) *yaml.Node {
	if doc != nil && doc.Kind == yaml.DocumentNode && len(doc.Content) > 0 {
		return resolved(doc.Content[0])
	}
	return resolved(doc)
}

// resolved returns the node behind an alias.
func resolved(n *yaml.Node) *yaml.Node {
	for n != nil && n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

// entry finds a key and its value in a mapping, also in mappings that it merges (<<).
func entry(n *yaml.Node, key string) (k, v *yaml.Node) {
	n = resolved(n)
	if n == nil || n.Kind != yaml.MappingNode {
		return nil, nil
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i], resolved(n.Content[i+1])
		}
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value != "<<" {
			continue
		}
		merged := resolved(n.Content[i+1])
		if merged.Kind != yaml.SequenceNode {
			return entry(merged, key)
		}
		for _, one := range merged.Content {
			if k, v := entry(one, key); k != nil {
				return k, v
			}
		}
	}
	return nil, nil
}

func child(n *yaml.Node, key string) *yaml.Node {
	_, v := entry(n, key)
	return v
}

// items returns the items of a list, or the keys and values of a mapping.
func items(n *yaml.Node) []*yaml.Node {
	if n == nil {
		return nil
	}
	return n.Content
}

func scalar(n *yaml.Node) string {
	n = resolved(n)
	if n == nil || n.Kind != yaml.ScalarNode {
		return ""
	}
	return n.Value
}

// position returns the file and line of a path, as "compose.yaml:12: ". If several files have it, the last one counts,
// as for its value. A key that a service inherits with extends is found there. If the path does not exist, the position
// is that of its longest existing beginning, or "".
func (s *sourceFiles) position(path ...string) string {
	for ; len(path) > 0; path = path[:len(path)-1] {
		for _, v := range slices.Backward(s.files) {
			if line := cmp.Or(v.line(path), v.line(jobPath(path))); line > 0 {
				return fmt.Sprintf("%s:%d: ", v.name, line)
			}
		}
		if len(path) == 3 && path[0] == "services" {
			if at := s.inherited(path, 0); at != "" {
				return at
			}
		}
	}
	return ""
}

// inherited looks for a service's key in the service that it extends.
func (s *sourceFiles) inherited(path []string, depth int) string {
	for _, f := range s.files {
		for _, doc := range f.docs {
			service := child(child(root(doc), path[0]), path[1])
			base, _ := extended(service)
			if base == "" || depth > maxDepth {
				continue
			}
			up := []string{path[0], base, path[2]}
			for _, g := range s.files {
				if line := g.line(up); line > 0 {
					return fmt.Sprintf("%s:%d: ", g.name, line)
				}
			}
			if at := s.inherited(up, depth+1); at != "" {
				return at
			}
		}
	}
	return ""
}

// descend returns the value of a key in a mapping, or an item of a list by its number.
func descend(n *yaml.Node, part string) (k, v *yaml.Node) {
	n = resolved(n)
	if n == nil || n.Kind != yaml.SequenceNode {
		return entry(n, part)
	}
	if i, err := strconv.Atoi(part); err == nil && i < len(n.Content) {
		return n.Content[i], resolved(n.Content[i])
	}
	return nil, nil
}

// line returns the line of a path in a file, 0 if it is not there.
func (f *sourceFile) line(path []string) int {
	line := 0
	for _, doc := range f.docs {
		n := root(doc)
		var k *yaml.Node
		for _, part := range path {
			k, n = descend(n, part)
			if k == nil {
				break
			}
		}
		if k != nil {
			line = k.Line
		}
	}
	return line
}

// firstUse finds the first value that uses a variable without a default: the number of its file and the line. Both are
// 0 if there is none.
func (s *sourceFiles) firstUse(variable string) (file, line int) {
	name := regexp.QuoteMeta(variable)
	use := regexp.MustCompile(`(?:^|[^$])(?:\$\$)*\$(?:\{` + name + `\}|` + name + `(?:\W|$))`)
	for i, f := range s.files {
		for _, doc := range f.docs {
			if line := useIn(doc, use, map[*yaml.Node]bool{}); line > 0 {
				return i, line
			}
		}
	}
	return 0, 0
}

func useIn(n *yaml.Node, use *regexp.Regexp, seen map[*yaml.Node]bool) int {
	if seen[n] || n.Kind == yaml.AliasNode {
		return 0
	}
	seen[n] = true
	if n.Kind == yaml.ScalarNode && use.MatchString(n.Value) {
		return n.Line
	}
	for _, c := range n.Content {
		if line := useIn(c, use, seen); line > 0 {
			return line
		}
	}
	return 0
}

// trailingSlash returns the "/" at the end of a volume's target (./data:/data/). compose-go removes it and the docker
// command does not. The difference would replace the tasks of a stack that docker deployed.
func (s *sourceFiles) trailingSlash(service, target string) string {
	for _, f := range s.files {
		for _, doc := range f.docs {
			volumes := child(child(workloads(doc), service), "volumes")
			if volumes == nil {
				continue
			}
			for _, v := range volumes.Content {
				if text := scalar(v) + ":"; strings.Contains(text, ":"+target+"/:") {
					return "/"
				}
			}
		}
	}
	return ""
}

// mountAt returns the position of a service's mount at a target, and its source as it is written.
func (s *sourceFiles) mountAt(service, target string) (at, source string) {
	for _, f := range slices.Backward(s.files) {
		for _, doc := range f.docs {
			for _, v := range items(child(child(workloads(doc), service), "volumes")) {
				text := scalar(v) + ":"
				if strings.Contains(text, ":"+target+":") || strings.Contains(text, ":"+target+"/:") ||
					strings.TrimSuffix(scalar(child(v, "target")), "/") == target {
					return fmt.Sprintf("%s:%d: ", f.name, v.Line), cmp.Or(scalar(child(v, "source")), text)
				}
			}
		}
	}
	return s.position("services", service, "volumes"), ""
}
