package allowlist

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/meshswarm/meshswarm/state/reason"
)

// An object's own reason.Table is never listed, because its digests are those of the private texts. The filter reads
// the marks from it, and puts a table for the reduced texts in its place. So a viewer gets the reasons, too, and a
// second filter changes nothing.

// forObject returns the filter for an object with this table.
func (texts *filter) forObject(table reason.Table) *filter {
	return &filter{unmarked: texts.unmarked, table: table}
}

// reduceMessage returns a message's text without its private parts, using the object's table if it has one.
func (texts *filter) reduceMessage(text string) string {
	if texts.table != "" {
		m := texts.table.Of(text)
		shown := reason.Shown(m)
		texts.shown = append(texts.shown, m.Reworded(reason.Public(shown)))
		return shown
	}
	if _, ok := texts.unmarked[text]; !ok {
		texts.unmarked[text] = reason.Shown(texts.table.Of(text))
	}
	return texts.unmarked[text]
}

// shownTable returns the table for the messages that reduceMessage has returned. It sorts them, because the fields of a
// JSON object are reduced in random order.
func (texts *filter) shownTable() reason.Table {
	slices.SortStableFunc(texts.shown, func(a, b reason.Message) int { return cmp.Compare(a.String(), b.String()) })
	return reason.TableOf(texts.shown...)
}

// jsonPlace returns the object and the key that have the table at a path. The object is nil if it is missing.
func jsonPlace(object map[string]any, path []string) (map[string]any, string) {
	last := len(path) - 1
	for _, key := range path[:last] {
		object, _ = object[key].(map[string]any)
	}
	if labels, ok := object[path[last]].(map[string]any); ok {
		return labels, reason.Label
	}
	return object, path[last]
}

func jsonTable(object map[string]any, path []string) reason.Table {
	holder, key := jsonPlace(object, path)
	table, _ := holder[key].(string)
	return reason.Table(table)
}

func setJSONTable(object map[string]any, path []string, table reason.Table) {
	if holder, key := jsonPlace(object, path); holder != nil && table != "" {
		holder[key] = string(table)
	}
}

// valuePlace returns the field of a struct at a path, or the zero Value.
func valuePlace(v reflect.Value, path []string) reflect.Value {
	for _, name := range path {
		if v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	return v
}

func valueTable(object reflect.Value, path []string) reason.Table {
	place := valuePlace(object, path)
	if place.Kind() == reflect.Map {
		place = place.MapIndex(reflect.ValueOf(reason.Label))
	}
	if place.Kind() != reflect.String {
		return ""
	}
	return reason.Table(place.String())
}

func setValueTable(object reflect.Value, path []string, table reason.Table) {
	if table == "" {
		return
	}
	switch place := valuePlace(object, path); place.Kind() {
	case reflect.String:
		place.SetString(string(table))
	case reflect.Map:
		place.SetMapIndex(reflect.ValueOf(reason.Label), reflect.ValueOf(string(table)))
	}
}
