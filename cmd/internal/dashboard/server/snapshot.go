package server

import (
	"bytes"
	"encoding/json"
	"maps"
)

// table maps IDs to rows in JSON.
type table map[string]json.RawMessage

// snapshot maps names to tables. It and its tables never change once a page can see them.
type snapshot map[string]table

// tableOf encodes a row for each object.
func tableOf[T any](objects []T, row func(*T) (id string, row any)) table {
	t := make(table, len(objects))
	for i := range objects {
		id, r := row(&objects[i])
		t[id] = encode(r)
	}
	return t
}

// encode returns a row as JSON. Rows consist of what was decoded from JSON, so that cannot fail.
func encode(row any) json.RawMessage {
	text, _ := json.Marshal(row)
	return text
}

// with returns the snapshot with some tables replaced.
func (s snapshot) with(tables snapshot) snapshot {
	next := snapshot{}
	maps.Copy(next, s)
	maps.Copy(next, tables)
	return next
}

// since returns the rows that are new or differ from those of old, and null for each row that is gone.
func (s snapshot) since(old snapshot) snapshot {
	delta := snapshot{}
	for name, rows := range s {
		changed := table{}
		for id, row := range rows {
			if !bytes.Equal(row, old[name][id]) {
				changed[id] = row
			}
		}
		for id := range old[name] {
			if rows[id] == nil {
				changed[id] = nil
			}
		}
		if len(changed) > 0 {
			delta[name] = changed
		}
	}
	return delta
}
