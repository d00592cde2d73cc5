package allowlist

import (
	"cmp"
	"encoding"
	"reflect"
	"strings"
)

// Copy returns the listed part of a value, and leaves the value as it is. The result is the same as with Reduce, which
// takes many times as long for a caller that has no JSON.
func Copy[T any](l List, value T) (listed T) {
	newFilter().copy(l.parse(), reflect.ValueOf(&listed).Elem(), reflect.ValueOf(&value).Elem())
	return listed
}

var textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()

// copy sets to, which is zero, to the listed part of from. It returns false if nothing may be left.
func (texts *filter) copy(f *fields, to, from reflect.Value) bool {
	if f == nil {
		return false
	}
	switch kind := from.Kind(); {
	case kind == reflect.String:
		text, ok := texts.reduceString(f, from.String())
		if ok {
			to.SetString(text)
		}
		return ok
	case from.IsZero():
		return true
	case kind == reflect.Pointer:
		target := reflect.New(from.Type().Elem())
		if !texts.copy(f, target.Elem(), from.Elem()) {
			return false
		}
		to.Set(target)
	case kind == reflect.Slice:
		texts.copySlice(f, to, from)
	case kind == reflect.Map && f.takesObject():
		texts.copyMap(f, to, from)
	case kind == reflect.Struct && f.takesObject():
		texts.copyStruct(f, to, from)
	case isScalar(from) && f.takesScalar():
		to.Set(from)
	default:
		return false
	}
	return true
}

// isScalar reports whether a value is a number, a boolean, or a text in JSON, such as a time or an address.
func isScalar(v reflect.Value) bool {
	isNumber := v.CanInt() || v.CanUint() || v.CanFloat()
	return isNumber || v.Kind() == reflect.Bool || v.Type().Implements(textMarshaler)
}

func (texts *filter) copySlice(f *fields, to, from reflect.Value) {
	items, kept := reflect.MakeSlice(from.Type(), from.Len(), from.Len()), 0
	for i := range from.Len() {
		if texts.copy(f, items.Index(kept), from.Index(i)) {
			kept++
		}
	}
	to.Set(items.Slice(0, kept))
}

func (texts *filter) copyMap(f *fields, to, from reflect.Value) {
	to.Set(reflect.MakeMap(from.Type()))
	for key, value := range from.Seq2() {
		item := reflect.New(value.Type()).Elem()
		if texts.copy(f.field(key.String()), item, value) {
			to.SetMapIndex(key, item)
		}
	}
}

func (texts *filter) copyStruct(f *fields, to, from reflect.Value) {
	if f.table != nil {
		texts = texts.forObject(valueTable(from, f.table))
	}
	for i := range from.NumField() {
		if !to.Field(i).CanSet() || from.Field(i).IsZero() {
			continue
		}
		field := from.Type().Field(i)
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		listed := f.field(cmp.Or(name, field.Name))
		if field.Anonymous && name == "" { // JSON has its fields in the outer object
			listed = f
		}
		texts.copy(listed, to.Field(i), from.Field(i))
	}
	if f.table != nil {
		setValueTable(to, f.table, texts.shownTable())
	}
}
