package goldentest

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"
)

// changed returns the values in got that differ from those in want. A missing value is a new field, or lost, and does
// not count.
func changed(got, want reflect.Value, path string) (list []string) {
	if got.IsZero() {
		return nil
	}
	exported := got.CanInterface() // an embedded struct that is not exported only shows its fields
	if exported && reflect.DeepEqual(got.Interface(), want.Interface()) {
		return nil
	}
	differ := []string{fmt.Sprintf("%s is %v, not %v", path, got, want)}
	if got.Type() == reflect.TypeFor[time.Time]() {
		if got.Interface().(time.Time).Equal(want.Interface().(time.Time)) {
			return nil
		}
		return differ
	}
	switch got.Kind() {
	case reflect.Pointer, reflect.Interface:
		if want.IsNil() || got.Elem().Type() != want.Elem().Type() {
			return differ
		}
		return changed(got.Elem(), want.Elem(), path)
	case reflect.Slice, reflect.Array:
		if got.Len() != want.Len() {
			return differ
		}
		for i := range got.Len() {
			list = append(list, changed(got.Index(i), want.Index(i), path+"[]")...)
		}
		return list
	case reflect.Map:
		if got.Len() != want.Len() {
			return differ
		}
		for _, k := range got.MapKeys() {
			if !want.MapIndex(k).IsValid() {
				return differ
			}
			list = append(list, changed(got.MapIndex(k), want.MapIndex(k), path+".value")...)
		}
		return list
	case reflect.Struct:
		known := fields(got.Type())
		if len(known) == 0 {
			return differ
		}
		for _, f := range known {
			list = append(list, changed(got.FieldByIndex(f.index), want.FieldByIndex(f.index), join(path, f.key))...)
		}
		return list
	}
	return differ
}

// lost returns the keys of golden that are missing in today, or have another value there. Both are trees of
// encoding/json.
func lost(golden, today any, path string) (list []string) {
	switch g := golden.(type) {
	case map[string]any:
		n, ok := today.(map[string]any)
		if !ok {
			return []string{path}
		}
		for _, key := range slices.Sorted(maps.Keys(g)) {
			if value, ok := n[key]; ok {
				list = append(list, lost(g[key], value, join(path, key))...)
			} else {
				list = append(list, join(path, key))
			}
		}
		return list
	case []any:
		n, ok := today.([]any)
		if !ok || len(n) != len(g) {
			return []string{path}
		}
		for i := range g {
			list = append(list, lost(g[i], n[i], path+"[]")...)
		}
		return list
	}
	if !reflect.DeepEqual(golden, today) {
		return []string{path}
	}
	return nil
}
