package compose

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/state/egress"
)

// egressKey is the key of a service that lists what its tasks may reach outside the swarm. Its value is a list of
// entries, or a text in the syntax of the label, so that a variable can hold all of it.
const egressKey = "x-egress"

// prepareEgress lets an empty list discard the entries of earlier files and of extended services. compose-go joins
// lists, so a file that says "nothing" would allow all of those.
func (l *load) prepareEgress(name string, service map[string]any) {
	merged, isList := service[egressKey].([]any)
	if !isList {
		return
	}
	var emptied bool
	var added int
	l.eachKey(name, egressKey, map[string]bool{}, func(_ string, _, node *yaml.Node) {
		added += len(node.Content)
		if node.Kind == yaml.SequenceNode && len(node.Content) == 0 && node.Tag != "!reset" {
			emptied, added = true, 0
		}
	})
	if emptied {
		service[egressKey] = merged[max(0, len(merged)-added):]
	}
}

// addEgress sets the label with a service's egress list.
func (l *load) addEgress(name string, labels map[string]string) {
	service, _ := valueAt(l.model["services"], name).(map[string]any)
	value, isSet := service[egressKey]
	_, isLabeled := labels[egress.Label]
	at := []string{"services", name, egressKey}
	switch {
	case !isSet:
		return
	case value == nil:
		l.errorAbout(at, "%s has no value: write [] to allow nothing, or remove the key to allow everything", egressKey)
		return
	case isLabeled:
		l.errorAbout(at, "%s: deploy.labels has %s, too: keep one of them", egressKey, egress.Label)
		return
	case value == egress.None:
		value = nil
	}
	var entries []egress.Entry
	for _, item := range flattened(value) {
		more, err := egressEntries(item)
		if err != nil {
			place := cmp.Or(l.egressItemAt(name, item), l.sources.position(at...))
			l.errorAtPlace(place, at, "%s: %s: %w", l.subject(at), egressKey, err)
		}
		entries = append(entries, more...)
	}
	list, err := egress.New(entries...)
	if err != nil {
		l.errorAbout(at, "%s has %w", egressKey, err)
		return
	}
	labels[egress.Label] = list.String()
}

// flattened returns the items of a list and of the lists in it, which come from aliases.
func flattened(value any) (all []any) {
	for _, item := range listOf(value) {
		if inner, isList := item.([]any); isList {
			all = append(all, flattened(inner)...)
		} else {
			all = append(all, item)
		}
	}
	return all
}

func egressEntries(item any) (entries []egress.Entry, _ error) {
	texts, isText := item.(string)
	if !isText {
		return nil, errors.New("write a list of texts such as [public, api.example.com:443], without a space " +
			"before a port")
	}
	for text := range strings.SplitSeq(texts, ",") {
		text = strings.TrimSpace(text)
		e, err := egress.ParseEntry(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// egressItemAt returns the position of an item of a service's merged list, or "".
func (l *load) egressItemAt(name string, item any) (at string) {
	// The variables have been counted and noted.
	defer func(used size, unset []string) { l.used, l.unset, l.tooLarge = used, unset, nil }(l.used, l.unset)
	l.used = size{}
	var search func(file string, _, list *yaml.Node)
	search = func(file string, _, list *yaml.Node) {
		for _, n := range list.Content {
			if inner := resolved(n); inner.Kind == yaml.SequenceNode {
				search(file, nil, inner)
			} else if fmt.Sprint(l.valueOf(n)) == fmt.Sprint(item) {
				at = fmt.Sprintf("%s:%d: ", file, n.Line)
			}
		}
	}
	l.eachKey(name, egressKey, map[string]bool{}, search)
	return at
}
