package goldentest

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/netip"
	"reflect"
	"strings"
	"time"
)

// ours is the prefix of packages whose types must have json tags. The golden files pin the keys of other modules.
const ours = "github.com/meshswarm/meshswarm"

// Filled returns a T in which every field is set.
func Filled[T any]() (v T) {
	fill(reflect.ValueOf(&v).Elem(), "")
	return v
}

// Keys returns the paths of all JSON keys that a value of this type can have, like "Spec.Ports.Name". Lists and maps
// add nothing to a path.
func Keys(t reflect.Type) (paths []string) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return Keys(t.Elem())
	case reflect.Struct:
		for _, f := range fields(t) {
			if f.key != "" {
				paths = append(paths, f.key)
			}
			for _, below := range Keys(t.FieldByIndex(f.index).Type) {
				paths = append(paths, join(f.key, below))
			}
		}
	}
	return paths
}

// fill sets every field to a value that is derived from its path of keys.
func fill(v reflect.Value, path string) {
	h := fnv.New32a()
	h.Write([]byte(path))
	n := h.Sum32()
	switch reflect.Zero(v.Type()).Interface().(type) { // v may be an embedded struct that is not exported
	case time.Time:
		v.Set(reflect.ValueOf(time.Unix(1e9+int64(n%1e8), 0).UTC()))
		return
	case netip.Addr:
		v.Set(reflect.ValueOf(addr(n)))
		return
	case netip.AddrPort:
		v.Set(reflect.ValueOf(netip.AddrPortFrom(addr(n), uint16(n%60000+1))))
		return
	case netip.Prefix:
		v.Set(reflect.ValueOf(netip.PrefixFrom(addr(n), 24)))
		return
	case json.RawMessage:
		v.Set(reflect.ValueOf(json.RawMessage(fmt.Sprintf(`{"of":%q}`, path))))
		return
	case []byte:
		v.SetBytes([]byte(path))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(path)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8:
		v.SetInt(int64(n%100 + 1))
	case reflect.Int16, reflect.Int32:
		v.SetInt(int64(n%30000 + 1))
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(n) + 1)
	case reflect.Uint8:
		v.SetUint(uint64(n%100 + 1))
	case reflect.Uint16, reflect.Uint32:
		v.SetUint(uint64(n%30000 + 1))
	case reflect.Uint, reflect.Uint64:
		v.SetUint(uint64(n) + 1)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(float64(n%1000) + 0.5)
	case reflect.Interface:
		v.Set(reflect.ValueOf(path))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), path)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), path+"[]")
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), fmt.Sprintf("%s[%d]", path, i))
		}
	case reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fill(key, path+".key")
		fill(value, path+".value")
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Struct:
		for _, f := range fields(v.Type()) {
			fill(v.FieldByIndex(f.index), join(path, f.key))
		}
	default:
		panic(fmt.Sprintf("%s: a %s cannot be encoded", path, v.Type()))
	}
}

func addr(n uint32) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

func join(path, key string) string {
	if key == "" || path == "" {
		return path + key
	}
	return path + "." + key
}

// field is a field that encoding/json writes. The key of an embedded struct is empty, because its fields belong to the
// outer one.
type field struct {
	index []int
	key   string
	named bool // by a tag
}

func fields(t reflect.Type) (list []field) {
	for f := range t.Fields() {
		f := f
		tag := f.Tag.Get("json")
		name, _, _ := strings.Cut(tag, ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		embedded := f.Anonymous && name == "" && inner.Kind() == reflect.Struct
		switch {
		case tag == "-", !f.IsExported() && !(embedded && f.Type.Kind() == reflect.Struct):
		case embedded:
			list = append(list, field{index: f.Index, named: true})
		case name == "":
			list = append(list, field{index: f.Index, key: f.Name})
		default:
			list = append(list, field{index: f.Index, key: name, named: true})
		}
	}
	return list
}

// unnamed returns the fields of our own types that have no json tag.
func unnamed(t reflect.Type, seen map[reflect.Type]bool) (list []string) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return unnamed(t.Elem(), seen)
	case reflect.Struct:
	default:
		return nil
	}
	if seen[t] || !strings.HasPrefix(t.PkgPath(), ours) {
		return nil
	}
	seen[t] = true
	for _, f := range fields(t) {
		if !f.named {
			list = append(list, t.Name()+"."+f.key)
		}
		list = append(list, unnamed(t.FieldByIndex(f.index).Type, seen)...)
	}
	return list
}
