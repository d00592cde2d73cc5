package compose

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/interpolation"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

// sitePlaces maps the paths of a site's values to their positions in the Compose files. An item of a list is named by
// its value, because its index changes when files are merged.
type sitePlaces map[string]sitePlace

type sitePlace struct {
	at   string // as from position
	node *yaml.Node
}

// inList is the key in sitePlaces for the list in which the site is written. No path has it.
const inList = "list"

func placeKey(path ...string) string { return strings.Join(append([]string{""}, path...), "\n") }

// add adds a value of a file. key is its key, or the value's own node in a list.
func (p sitePlaces) add(file string, key, node *yaml.Node, value any, path ...string) {
	p[placeKey(path...)] = sitePlace{fmt.Sprintf("%s:%d: ", file, key.Line), node}
	switch value := value.(type) {
	case map[string]any:
		for name, one := range value {
			if k, n := entry(node, name); k != nil {
				p.add(file, k, n, one, append(path, name)...)
			}
		}
	case []any:
		for i, one := range value {
			if k, n := descend(node, strconv.Itoa(i)); k != nil {
				p.add(file, k, n, one, append(path, fmt.Sprint(one))...)
			}
		}
	}
}

// position returns the place of a path, or of its longest beginning that has one, or "".
func (p sitePlaces) position(path ...string) string {
	if place, ok := p[placeKey(path...)]; ok || len(path) == 0 {
		return place.at
	}
	return p.position(path[:len(path)-1]...)
}

// optionPositions returns the positions of sites and of the options that a sitespec.SiteError names, by "ROUTE OPTION".
// A site itself has the option "".
func optionPositions(byRoute map[string]sitePlaces) map[string]string {
	at := map[string]string{}
	for route, places := range byRoute {
		for _, option := range []string{"", "auth-url", "dns", "default"} {
			at[route+" "+option] = places.position(strings.ReplaceAll(option, "-", "_"))
		}
	}
	return at
}

// checkCommas reports a header that has no value in a mapping between braces. YAML creates such a header from the text
// after an unquoted comma in a value.
func (p sitePlaces) checkCommas(item map[string]any, report func(error, ...string)) {
	for _, key := range siteMaps {
		headers, _ := item[key].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			all, n := p[placeKey(key)].node, p[placeKey(key, name)].node
			lacksValue := n != nil && n.ShortTag() == "!!null" && n.Value == ""
			if lacksValue && all.Style&yaml.FlowStyle != 0 {
				report(fmt.Errorf("%q has no value: put a value with a comma in quotes, or write `%[1]s: null` to "+
					"remove a header", name), key, name)
			}
		}
	}
}

// prepareSites finds the places of a service's merged sites, and restores what compose-go loses of their headers.
func (l *load) prepareSites(name string, service map[string]any) {
	if service[webKey] == nil {
		return
	}
	// The variables have been counted and noted.
	defer func(used size, unset []string) { l.used, l.unset, l.tooLarge = used, unset, nil }(l.used, l.unset)
	l.used = size{}
	// Lists are joined, so their items are found by value. Single sites are merged.
	listed, single := map[string][]sitePlaces{}, sitePlaces{}
	l.eachKey(name, webKey, map[string]bool{}, func(file string, key, node *yaml.Node) {
		if node.Kind != yaml.SequenceNode {
			single.add(file, key, node, l.valueOf(node))
			return
		}
		for _, item := range node.Content {
			value, places := l.valueOf(item), sitePlaces{inList: {node: node}}
			places.add(file, item, resolved(item), value)
			listed[fmt.Sprint(value)] = append(listed[fmt.Sprint(value)], places)
		}
	})
	l.sitePlaces[name] = make([]sitePlaces, len(listOf(service[webKey])))
	for i, item := range slices.Backward(listOf(service[webKey])) { // !override removes the earliest
		places, text := single, fmt.Sprint(item)
		if same := listed[text]; len(same) > 0 {
			places, listed[text] = same[len(same)-1], same[:max(1, len(same)-1)]
		}
		l.sitePlaces[name][i] = places
		for _, key := range siteMaps {
			headers, _ := valueAt(item, key).(map[string]any)
			for header, value := range headers {
				headers[header] = places.written(value, key, header)
			}
		}
	}
}

// written returns a header's value as the last file has it: 1.10 is not 1.1, and null overrides an earlier value.
func (p sitePlaces) written(value any, path ...string) any {
	n := p[placeKey(path...)].node
	_, isText := value.(string)
	switch list, isList := value.([]any); {
	case n == nil:
	case n.ShortTag() == "!!null":
		return nil
	case isList:
		for i, one := range list {
			list[i] = p.written(one, append(path, fmt.Sprint(one))...)
		}
	case n.Kind == yaml.ScalarNode && !isText:
		return n.Value
	}
	return value
}

// eachKey calls visit wherever a service or one that it extends has a key, in the order in which the values count.
func (l *load) eachKey(name, wanted string, seen map[string]bool, visit func(file string, key, node *yaml.Node)) {
	seen[name] = true
	for _, named := range []bool{false, true} { // the files that are included or extended come first
		for _, f := range l.sources.files {
			if named != slices.ContainsFunc(l.config.ConfigFiles,
				func(c types.ConfigFile) bool { return c.Filename == f.path }) {
				continue
			}
			for _, doc := range f.docs {
				service := child(workloads(doc), name)
				if base, _ := extended(service); base != "" && !seen[base] {
					l.eachKey(base, wanted, seen, visit)
				}
				if key, node := entry(service, wanted); key != nil {
					visit(f.name, key, node)
				}
			}
		}
	}
}

// valueOf returns a node's value with its variables replaced, as far as that is possible.
func (l *load) valueOf(n *yaml.Node) (value any) {
	_ = n.Decode(&value)
	options := interpolation.Options{LookupValue: l.lookup, Substitute: l.substitute}
	if out, err := interpolation.Interpolate(map[string]any{webKey: value}, options); err == nil {
		return out[webKey]
	}
	return value
}
