package allowlist

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// List is the part of a JSON value that may leave the swarm. It is written as a list of names:
//
//	ID           a number, string or boolean, or a list of them; never an object
//	Spec{Name}   these fields of an object, or of each object in a list
//	Ways{*}      all keys of an object, with such values
//	Labels:l     the labels that Label accepts
//	Err:t        what reason.Shown leaves of a message, or of each in a list
//	Err:f        what reason.Shown leaves of a text that is always another program's
//	Source:n     a string that is the name of an object, and not a path
//	Name:r       any string but an absolute path
//	=Spec.Labels where the object has the reason.Table for its messages: in a string, or among labels
type List string

// The kinds of fields that are not passed on as they are.
const kindLabels, kindText, kindForeign, kindName, kindRelative = "l", "t", "f", "n", "r"

// fields is a parsed List.
type fields struct {
	below map[string]*fields
	kind  string
	// table is the path to the object's reason.Table, if it has one.
	table []string
}

// parsed has the *fields of each List that was used.
var parsed sync.Map

// parse does not check the list, which is a constant.
func (l List) parse() *fields {
	if f, ok := parsed.Load(l); ok {
		return f.(*fields)
	}
	stack := []*fields{{below: map[string]*fields{}}}
	var last *fields
	for word := range strings.FieldsSeq(strings.NewReplacer("{", " { ", "}", " } ").Replace(string(l))) {
		switch word {
		case "{":
			last.below = map[string]*fields{}
			stack = append(stack, last)
		case "}":
			stack = stack[:len(stack)-1]
		default:
			if path, ok := strings.CutPrefix(word, "="); ok {
				stack[len(stack)-1].table = strings.Split(path, ".")
				continue
			}
			name, kind, _ := strings.Cut(word, ":")
			last = &fields{kind: kind}
			stack[len(stack)-1].below[name] = last
		}
	}
	parsed.Store(l, stack[0])
	return stack[0]
}

// Paths returns the listed fields that have none below them, such as "Spec.Name", in no order.
func (l List) Paths() []string { return l.parse().paths() }

func (f *fields) paths() (all []string) {
	for name, below := range f.below {
		if len(below.below) == 0 {
			all = append(all, name)
		}
		for _, path := range below.paths() {
			all = append(all, name+"."+path)
		}
	}
	return all
}

var scalar = &fields{}

// field returns what is listed for a key of an object, or nil if the key is not listed.
func (f *fields) field(key string) *fields {
	if f.kind == kindLabels && Label(key) {
		return scalar
	}
	if listed, ok := f.below[key]; ok {
		return listed
	}
	return f.below["*"]
}

func (f *fields) takesObject() bool { return f.below != nil || f.kind == kindLabels }
func (f *fields) takesScalar() bool { return f.below == nil && f.kind == "" }

// filter reduces one answer.
type filter struct {
	// unmarked has the results for objects without a table, because thousands of tasks have the same few messages.
	unmarked map[string]string
	// table is the reason.Table of the object that is being reduced, and shown collects its reduced messages.
	table reason.Table
	shown []reason.Message
}

func newFilter() *filter { return &filter{unmarked: map[string]string{}} }

var objectName = lazyregexp.New(`^\w[\w.:-]*$`)

// reduceString returns what is left of a string, and false if that is nothing.
func (texts *filter) reduceString(f *fields, s string) (string, bool) {
	switch f.kind {
	case kindText:
		return texts.reduceMessage(s), true
	case kindForeign:
		return reason.Shown(reason.Foreign(s)), true
	case kindName:
		return s, objectName.MatchString(s)
	case kindRelative:
		return s, !strings.HasPrefix(s, "/")
	}
	return withoutLogin(s), f.takesScalar()
}

var urlLogin = lazyregexp.New(`://[^/\s]*@`)

// withoutLogin removes the user and the password from the URLs in a listed text.
func withoutLogin(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return urlLogin.ReplaceAllString(text, "://")
}

// Reduce returns the listed part of a JSON value as one line, or nothing if the value has another form than the list.
func (l List) Reduce(answer []byte) ([]byte, error) {
	f, texts := l.parse(), newFilter()
	in := json.NewDecoder(bytes.NewReader(answer))
	in.UseNumber()
	if !bytes.HasPrefix(answer, []byte("[")) {
		return texts.reduceNext(f, in, nil, "\n")
	}
	// One item at a time: the maps of ten thousand tasks would take much memory.
	out := []byte("[")
	_, err := in.Token()
	for err == nil && in.More() {
		out, err = texts.reduceNext(f, in, out, ",")
	}
	return append(bytes.TrimSuffix(out, []byte(",")), "]\n"...), err
}

// reduceNext appends what is left of the next value to out, and end after it.
func (texts *filter) reduceNext(f *fields, in *json.Decoder, out []byte, end string) ([]byte, error) {
	var value any
	if err := in.Decode(&value); err != nil {
		return nil, err
	}
	value, ok := texts.reduce(f, value)
	if !ok {
		return out, nil
	}
	text, err := json.Marshal(value)
	return append(append(out, text...), end...), err
}

// reduce removes what is not listed from a value of encoding/json. It returns false if nothing may be left.
func (texts *filter) reduce(f *fields, value any) (any, bool) {
	if f == nil {
		return nil, false
	}
	switch v := value.(type) {
	case []any:
		kept := v[:0]
		for _, item := range v {
			if item, ok := texts.reduce(f, item); ok {
				kept = append(kept, item)
			}
		}
		return kept, true
	case map[string]any:
		if f.table != nil {
			texts = texts.forObject(jsonTable(v, f.table))
		}
		for key, item := range v {
			if item, ok := texts.reduce(f.field(key), item); ok {
				v[key] = item
			} else {
				delete(v, key)
			}
		}
		if f.table != nil {
			setJSONTable(v, f.table, texts.shownTable())
		}
		return v, f.takesObject()
	case string:
		return texts.reduceString(f, v)
	case nil:
		return nil, true
	}
	return value, f.takesScalar()
}
