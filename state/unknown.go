package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
)

// While nodes of two versions are in one swarm, an older manager may lead, and change objects in which a newer one has
// stored fields that the older one does not know. These fields are preserved: an object keeps the text that it was read
// from if that has more fields than its type (Header.Stored), and the additional fields are written back with the next
// change.

// unmarshalObject reads an object, and keeps its text if it has fields that o's type lacks.
func unmarshalObject(data []byte, o Object) error {
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if strict.Decode(o) == nil {
		return nil
	}
	if err := json.Unmarshal(data, o); err != nil {
		return err
	}
	o.Head().Stored = bytes.Clone(data)
	return nil
}

// marshalObject writes an object, including the unknown fields that it was read with.
func marshalObject(o Object) ([]byte, error) {
	if o.Head().Stored == nil {
		return json.Marshal(o)
	}
	return withStored(o)
}

// writeObject is marshalObject without a copy of the text.
func writeObject(buf *bytes.Buffer, o Object) error {
	if o.Head().Stored == nil {
		err := json.NewEncoder(buf).Encode(o)
		buf.Truncate(max(buf.Len()-1, 0)) // the encoder ends the object with a line break
		return err
	}
	text, err := withStored(o)
	buf.Write(text)
	return err
}

func withStored(o Object) ([]byte, error) {
	data, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	stored := o.Head().Stored
	then := newObject(o.Kind())
	if err := json.Unmarshal(stored, then); err != nil {
		return nil, fmt.Errorf("read the stored fields: %w", err)
	}
	known, err := json.Marshal(then)
	if err != nil {
		return nil, fmt.Errorf("read the stored fields: %w", err)
	}
	var trees [3]any
	for i, text := range [][]byte{stored, known, data} {
		numbers := json.NewDecoder(bytes.NewReader(text))
		numbers.UseNumber()
		if err := numbers.Decode(&trees[i]); err != nil {
			return nil, fmt.Errorf("read the stored fields: %w", err)
		}
	}
	return json.Marshal(mergeUnknown(trees[0], trees[1], trees[2]))
}

// mergeUnknown returns now with everything that stored has beyond known, which is the part of stored that this program
// understands. All three are trees of encoding/json.
func mergeUnknown(stored, known, now any) any {
	switch now := now.(type) {
	case map[string]any:
		s, _ := stored.(map[string]any)
		k, _ := known.(map[string]any)
		for key, value := range s {
			if is, ok := now[key]; ok {
				now[key] = mergeUnknown(value, k[key], is)
			} else if _, ok := k[key]; !ok {
				now[key] = value
			}
		}
	case []any:
		s, _ := stored.([]any)
		k, _ := known.([]any)
		if len(s) != len(k) {
			return now
		}
		for i, is := range now {
			if was := place(k, i, is, len(now)); was >= 0 {
				now[i] = mergeUnknown(s[was], k[was], is)
			}
		}
	}
	return now
}

// place returns the index in before of the element that has become is, now at index i of a list with this length. That
// is an equal element, or else the element at i if the list's length is unchanged. It returns -1 for a new element.
func place(before []any, i int, is any, length int) int {
	if i < len(before) && reflect.DeepEqual(before[i], is) {
		return i
	}
	for j, was := range before {
		if reflect.DeepEqual(was, is) {
			return j
		}
	}
	if length == len(before) {
		return i
	}
	return -1
}
