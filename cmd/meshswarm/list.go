package main

import (
	"reflect"
	"regexp"
	"sort"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/opts"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"
)

// listFlags are the flags of the commands that print a table.
type listFlags struct {
	quiet     bool
	noTrunc   bool
	noResolve bool
	format    string
	filter    opts.FilterOpt
}

const formatUsage = `Format the output: "table", "table TEMPLATE", "json" or a Go template`

func (f *listFlags) flags(quiet string) []cli.Flag {
	f.filter = opts.NewFilterOpt()
	return []cli.Flag{
		flagVar(&f.filter, "filter,f", "Filter output based on conditions provided"),
		flagString(&f.format, "format", formatUsage),
		flagBool(&f.quiet, "quiet,q", quiet),
	}
}

func (f *listFlags) truncFlag() cli.Flag {
	return flagBool(&f.noTrunc, "no-trunc", "Do not truncate output")
}

func (f *listFlags) resolveFlag() cli.Flag {
	return flagBool(&f.noResolve, "no-resolve", "Do not map IDs to Names")
}

// context chooses the output: the command's own table, only the IDs, JSON, or a template of the user, from the flag or
// from Docker's settings.
func (f *listFlags) context(p *program, table string) formatter.Context {
	format := formatter.Format(f.format)
	if f.format == "" && !f.quiet {
		format = formatter.Format(p.presetFormat(table))
	}
	if format == "" || format == formatter.TableFormatKey {
		format = formatter.Format(table)
		if f.quiet {
			format = formatter.DefaultQuietFormat
		}
	}
	out := p.out
	if !format.IsTable() {
		out = dataStream(out)
	}
	return formatter.Context{Output: out, Format: format, Trunc: !f.noTrunc}
}

// presetFormat is the format that the user's config.json (Docker's, in DOCKER_CONFIG or ~/.docker) sets for a table, or
// "".
func (p *program) presetFormat(table string) string {
	file := config.LoadDefaultConfigFile(p.err)
	switch table {
	case serviceTable:
		return file.ServicesFormat
	case taskTable:
		return file.TasksFormat
	case nodeTable:
		return file.NodesFormat
	case networkTable:
		return file.NetworksFormat
	case volumeTable:
		return file.VolumesFormat
	case secretKind.table:
		return file.SecretFormat
	case configKind.table:
		return file.ConfigFormat
	}
	return ""
}

func ago(t time.Time) string { return units.HumanDuration(time.Since(t)) + " ago" }

// joinLabels formats labels for tables.
func joinLabels(labels map[string]string) string {
	pairs := make([]string, 0, len(labels))
	for k, v := range labels {
		pairs = append(pairs, k+"="+v)
	}
	sort.Strings(pairs)
	return strings.Join(pairs, ",")
}

// write prints one row per item.
func write[T any](c formatter.Context, header formatter.SubContext, items []T, row func(T) formatter.SubContext) error {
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
			value = printable(text)
		}
		out[field[1]] = value
	}
	return out
}
