package journal

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// change is the content of a record.
type change[T any] struct {
	// Set has the entries that are new or different.
	Set T `json:"Set"`
	// Remove has the keys of deleted entries, by the JSON name of their table. If T is a map, that name is empty.
	Remove map[string][]string `json:"Remove,omitempty"`
}

// tables returns the maps in a T by their names.
func tables[T any](p *T) map[string]reflect.Value {
	v := reflect.ValueOf(p).Elem()
	if v.Kind() == reflect.Map {
		return map[string]reflect.Value{"": v}
	}
	all := map[string]reflect.Value{}
	for i := range v.NumField() {
		name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		all[name] = v.Field(i)
	}
	return all
}

func put(table, key, entry reflect.Value) {
	if table.IsNil() {
		table.Set(reflect.MakeMap(table.Type()))
	}
	table.SetMapIndex(key, entry)
}

// diff returns the change that turns old into next, and whether there is any.
func diff[T any](old, next T) (c change[T], differs bool) {
	before, set := tables(&old), tables(&c.Set)
	c.Remove = map[string][]string{}
	for name, now := range tables(&next) {
		was := before[name]
		if was.UnsafePointer() == now.UnsafePointer() {
			continue
		}
		for key, entry := range now.Seq2() {
			if e := was.MapIndex(key); !e.IsValid() || !reflect.DeepEqual(e.Interface(), entry.Interface()) {
				put(set[name], key, entry)
				differs = true
			}
		}
		for key := range was.Seq() {
			if !now.MapIndex(key).IsValid() {
				c.Remove[name] = append(c.Remove[name], key.String())
				differs = true
			}
		}
		slices.Sort(c.Remove[name])
	}
	return c, differs
}

// apply makes the change in a record's content.
func apply[T any](v *T, plain []byte) error {
	var c change[T]
	if err := json.Unmarshal(plain, &c); err != nil {
		return err
	}
	set := tables(&c.Set)
	for name, table := range tables(v) {
		for key, entry := range set[name].Seq2() {
			put(table, key, entry)
		}
		for _, key := range c.Remove[name] {
			table.SetMapIndex(reflect.ValueOf(key), reflect.Value{})
		}
		if table.Len() == 0 {
			table.SetZero()
		}
	}
	return nil
}
