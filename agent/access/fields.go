package access

import (
	"strings"

	"github.com/meshswarm/meshswarm/raft/state"
)

// fields is the part of a JSON value that a viewer gets. It is written as a list of names:
//
//	ID           a number, string or boolean, or a list of them; never an object
//	Spec{Name}   these fields of an object, or of each object in a list
//	Ways{*}      all keys of an object, with such values
//	Labels:l     the labels that visibleLabel accepts
//	Err:t        what Text leaves of a string, or of each in a list
type fields struct {
	below map[string]*fields
	kind  string
}

// parseFields parses a list. It is for the constants of this package, and does not check them.
func parseFields(list string) *fields {
	stack := []*fields{{below: map[string]*fields{}}}
	var last *fields
	for _, word := range strings.Fields(strings.NewReplacer("{", " { ", "}", " } ").Replace(list)) {
		switch word {
		case "{":
			last.below = map[string]*fields{}
			stack = append(stack, last)
		case "}":
			stack = stack[:len(stack)-1]
		default:
			name, kind, _ := strings.Cut(word, ":")
			last = &fields{kind: kind}
			stack[len(stack)-1].below[name] = last
		}
	}
	return stack[0]
}

// reduce removes what is not listed from a value of encoding/json. It returns false if nothing may be left.
func (f *fields) reduce(value any) (any, bool) {
	switch v := value.(type) {
	case []any:
		kept := v[:0]
		for _, item := range v {
			if item, ok := f.reduce(item); ok {
				kept = append(kept, item)
			}
		}
		return kept, true
	case map[string]any:
		for key, item := range v {
			if item, ok := f.field(key).reduceIfListed(item); ok {
				v[key] = item
			} else {
				delete(v, key)
			}
		}
		return v, f.below != nil || f.kind == "l"
	case string:
		if f.kind == "t" {
			return Text(v), true
		}
	case nil:
		return nil, true
	}
	return value, f.below == nil && f.kind == ""
}

func (f *fields) reduceIfListed(value any) (any, bool) {
	if f == nil {
		return nil, false
	}
	return f.reduce(value)
}

var scalar = &fields{}

// field returns what is listed of an object's key, nil if it is not.
func (f *fields) field(key string) *fields {
	if f.kind == "l" && visibleLabel(key) {
		return scalar
	}
	if listed, ok := f.below[key]; ok {
		return listed
	}
	return f.below["*"]
}

// visibleLabel reports whether a viewer sees a label: those that lists need to group objects, and to show ports and
// problems.
func visibleLabel(key string) bool {
	return key == state.LabelStack || key == state.LabelVersionOf || key == state.LabelRuntime ||
		key == state.LabelSchedule || key == state.LabelHook || strings.HasPrefix(key, state.LabelPublish)
}
