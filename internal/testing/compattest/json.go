package compattest

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
)

// decode returns the JSON values of an output.
func decode(text string) (values []any, err error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for {
		var value any
		err := decoder.Decode(&value)
		if errors.Is(err, io.EOF) {
			return values, nil
		}
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
}

func hasValuePerLine(text string) bool {
	line, _, _ := strings.Cut(text, "\n")
	return json.Valid([]byte(line))
}

// includes reports whether two JSON values are equal, except that the objects in whole may have more fields.
func includes(whole, part any) bool {
	switch part := part.(type) {
	case []any:
		list, ok := whole.([]any)
		return ok && slices.EqualFunc(list, part, includes)
	case map[string]any:
		object, ok := whole.(map[string]any)
		for name, value := range part {
			if field, has := object[name]; !has || !includes(field, value) {
				return false
			}
		}
		return ok
	}
	return whole == part
}

// Fields returns the paths and types of all values in an output, such as ".[].Spec.Name (string)", sorted. It leaves
// out null, which a script cannot tell from a missing field. An output that is not JSON has no fields.
func Fields(text string) []string {
	fields := map[string]bool{}
	values, _ := decode(text)
	for _, value := range values {
		addFields(fields, ".", value)
	}
	return slices.Sorted(maps.Keys(fields))
}

func addFields(fields map[string]bool, path string, value any) {
	switch value := value.(type) {
	case []any:
		fields[path+" (array)"] = true
		for _, element := range value {
			addFields(fields, path+"[]", element)
		}
	case map[string]any:
		fields[path+" (object)"] = true
		for name, field := range value {
			addFields(fields, strings.TrimSuffix(path, ".")+"."+name, field)
		}
	case string:
		fields[path+" (string)"] = true
	case json.Number:
		fields[path+" (number)"] = true
	case bool:
		fields[path+" (boolean)"] = true
	}
}
