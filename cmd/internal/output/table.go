package output

import (
	"reflect"
	"regexp"

	"github.com/docker/cli/cli/command/formatter"
)

// Table prints one row per item.
func Table[T any](c formatter.Context, header formatter.SubContext, items []T, row func(T) formatter.SubContext) error {
	var fields [][]string
	if c.Format.IsTable() {
		fields = templateField.FindAllStringSubmatch(string(c.Format), -1)
	}
	return c.Write(header, func(format func(formatter.SubContext) error) error {
		for _, item := range items {
			if err := format(printableCells(row(item), fields)); err != nil {
				return err
			}
		}
		return nil
	})
}

var templateField = regexp.MustCompile(`\.([A-Z]\w*)`)

// cells is a row of a table, by the names of its fields.
type cells map[string]any

// FullHeader implements formatter.SubContext.
func (cells) FullHeader() any { return nil }

// printableCells returns the fields of a row, so that a tab or a line break in a value begins no column and no row. If
// a template does more than read fields, it gets the row itself.
func printableCells(row formatter.SubContext, fields [][]string) formatter.SubContext {
	if len(fields) == 0 {
		return row
	}
	out := cells{}
	for _, field := range fields {
		get := reflect.ValueOf(row).MethodByName(field[1])
		if !get.IsValid() || get.Type().NumIn() != 0 || get.Type().NumOut() != 1 {
			return row
		}
		value := get.Call(nil)[0].Interface()
		if text, ok := value.(string); ok {
			value = Printable(text)
		}
		out[field[1]] = value
	}
	return out
}
