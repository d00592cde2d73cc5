package command

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/docker/cli/templates"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// InspectUsage is the help of --format for commands that print objects.
const InspectUsage = `Format the output: "json" or a Go template`

// Inspect prints what get returns for each name: as a JSON array, or with the template once per object. get returns the
// object in its Go type and as raw JSON. A template is applied to the Go value, and if that fails, to the JSON. pretty
// says that the template is the command's own, for --pretty.
func (p *Program) Inspect(names []string, format string, pretty bool, get func(string) (any, []byte, error)) error {
	render, err := InspectRenderer(format, pretty)
	if err != nil {
		return &StatusError{64, err}
	}
	var out []json.RawMessage
	var failures []error
	for _, name := range names {
		object, raw, err := get(name)
		if client.IsErrConnectionFailed(err) {
			return err
		}
		if err == nil && render != nil {
			err = render(p, object, raw)
		}
		if err != nil {
			failures = append(failures, err)
			continue
		}
		out = append(out, raw)
	}
	if err := p.printInspected(out, format); err != nil {
		return err
	}
	return errors.Join(failures...)
}

func (p *Program) printInspected(objects []json.RawMessage, format string) error {
	if objects == nil {
		objects = []json.RawMessage{}
	}
	var text []byte
	var err error
	switch format {
	case "":
		text, err = json.MarshalIndent(objects, "", "    ")
	case "json":
		text, err = json.Marshal(objects)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(p.Out, string(text))
	return err
}

// prettyFuncs are the functions with which the templates of --pretty format amounts, as the docker command does.
var prettyFuncs = template.FuncMap{
	"cpus": func(nano int64) string { return strconv.FormatFloat(float64(nano)/1e9, 'f', -1, 64) },
	// value dereferences a pointer.
	"value": func(p any) any {
		if v := reflect.Indirect(reflect.ValueOf(p)); v.IsValid() {
			return v.Interface()
		}
		return nil
	},
	"memory":    func(bytes int64) string { return units.BytesSize(float64(bytes)) },
	"resources": ResourceList,
	"runtime":   nodeRuntime,
	"plugins": func(list []swarm.PluginDescription) map[string][]string {
		byType := map[string][]string{}
		for _, plugin := range list {
			if !state.IsRuntimePlugin(plugin) {
				byType[plugin.Type] = append(byType[plugin.Type], plugin.Name)
			}
		}
		return byType
	},
	"base64": base64.StdEncoding.EncodeToString,
	"ago":    func(t time.Time) string { return strings.ToLower(output.Ago(t)) },
}

// InspectRenderer returns a function that prints one object with a template, or nil if the format is not a template.
func InspectRenderer(format string, pretty bool) (func(p *Program, object any, raw []byte) error, error) {
	if format == "" || format == "json" {
		return nil, nil
	}
	tmpl, err := templates.New("").Funcs(prettyFuncs).Parse(format)
	if err != nil {
		return nil, fmt.Errorf("template parsing error: %w", err)
	}
	return func(p *Program, object any, raw []byte) error {
		var text bytes.Buffer
		out := p.Out
		if !pretty {
			out = output.DataStream(out)
		}
		if err := tmpl.Execute(&text, object); err != nil {
			var loose any
			decoder := json.NewDecoder(bytes.NewReader(raw))
			decoder.UseNumber()
			if pretty || decoder.Decode(&loose) != nil {
				return fmt.Errorf("template parsing error: %w", err)
			}
			text.Reset()
			if err := tmpl.Option("missingkey=error").Execute(&text, loose); err != nil {
				return fmt.Errorf("template parsing error: %w", err)
			}
		}
		_, err := fmt.Fprintln(out, text.String())
		return err
	}, nil
}
