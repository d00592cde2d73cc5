package compose

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// ItemAt returns the file and line, with ": ", of the entry of the list or mapping at a path that mentions an item. In
// a service's volumes, the item is a target. Without such an entry, it returns the position of the path.
func (p *Project) ItemAt(path []string, item string) string {
	isMountList := len(path) == 3 && path[0] == "services" && path[2] == "volumes"
	if isMountList && item != "" {
		at, _ := p.sources.mountAt(path[1], strings.TrimSuffix(item, "/"))
		return at
	}
	for _, f := range slices.Backward(p.sources.files) {
		for _, doc := range f.docs {
			n := root(doc)
			for _, part := range path {
				n = child(n, part)
			}
			for _, entry := range items(n) {
				if item != "" && mentions(entry, item, 0) {
					return fmt.Sprintf("%s:%d: ", f.name, entry.Line)
				}
			}
		}
	}
	return p.sources.position(path...)
}

// mentions reports whether a text below a node has an item as a whole word, in any case. It follows no alias.
func mentions(n *yaml.Node, item string, depth int) bool {
	isSeparator := func(r rune) bool { return strings.ContainsRune(":=/, ", r) }
	words := strings.FieldsFunc(strings.TrimPrefix(strings.ToUpper(n.Value), "CAP_"), isSeparator)
	if slices.Contains(words, strings.ToUpper(item)) {
		return true
	}
	return depth < maxDepth &&
		slices.ContainsFunc(n.Content, func(below *yaml.Node) bool { return mentions(below, item, depth+1) })
}
