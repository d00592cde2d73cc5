package compose

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/interpolation"
	"github.com/compose-spec/compose-go/v2/schema"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// schemaErrors finds invalid values in a document: required variables that are not set, and what the schema does not
// allow.
func (l *load) schemaErrors(doc *yaml.Node) []error {
	var model map[string]any
	if err := doc.Decode(&model); err != nil {
		return nil
	}
	full, err := interpolation.Interpolate(model, *l.interpolation)
	if err != nil {
		wrong := joinedErrors(err)
		for i := range wrong {
			wrong[i] = l.withPlace(wrong[i])
		}
		return wrong
	}
	var wrong []error
	for _, key := range slices.Sorted(maps.Keys(full)) {
		section, ok := full[key].(map[string]any)
		if !ok || strings.HasPrefix(key, "x-") {
			wrong = append(wrong, l.invalid(full[key], key)...)
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(section)) {
			service, ok := section[name].(map[string]any)
			if key != "services" || !ok {
				wrong = append(wrong, l.invalid(section[name], key, name)...)
				continue
			}
			for _, part := range slices.Sorted(maps.Keys(service)) {
				wrong = append(wrong, l.invalid(service[part], key, name, part)...)
			}
			wrong = append(wrong, l.wrongVolumes(name, service["volumes"])...)
		}
	}
	return wrong
}

// keyName is the schema's pattern for names.
var keyName = lazyregexp.New(`^[a-zA-Z0-9._-]+$`)

// invalid validates one value with the schema, as if the file had nothing else.
func (l *load) invalid(value any, path ...string) []error {
	err := validate(value, path)
	if err == nil {
		return nil
	}
	prefix := strings.Join(path, ".")
	below, what, ok := parseViolation(err, prefix)
	switch name := path[len(path)-1]; {
	case ok:
	case keyName.MatchString(name): // the schema only validates texts, and does not say which one is wrong
		return []error{fmt.Errorf("%s%s has a key or a value that is not text, such as 1: or .inf: put it in quotes",
			l.sources.position(path...), prefix)}
	default:
		return []error{fmt.Errorf("%s%s: the name %q may have letters, digits, \".\", \"_\" and \"-\" only",
			l.sources.position(path...), path[0], path[len(path)-1])}
	}
	for _, part := range strings.Split(below, ".")[1:] {
		path = append(slices.Clone(path), part)
		value = valueAt(value, part)
	}
	hint := typeHint(value, path)
	if len(path) == 3 && path[2] == "gpus" {
		what, hint = "must be all or a list", ": write `gpus: all`, or for two GPUs `gpus: [{count: 2}]`"
	}
	isJob := len(path) == 2 && path[0] == "jobs"
	if job, ok := value.(map[string]any); ok && isJob && job["triggers"] == nil {
		hint = `: write triggers: {schedule: ["0 3 * * *"]}, or triggers: {manual: true}`
	}
	return []error{fmt.Errorf("%s%s%s %s%s", l.sources.position(path...), prefix, below, what, hint)}
}

// parseViolation splits an error of compose-go's schema, which offers only a text, into the place below a path, such
// as ".0.target", and what is wrong there. ok is false if the error names no place at or below that path.
func parseViolation(err error, path string) (below, what string, ok bool) {
	rest, ok := strings.CutPrefix(err.Error(), path)
	below, what, _ = strings.Cut(rest, " ")
	what = strings.NewReplacer("a array", "a list", "a integer", "a whole number").Replace(what)
	return below, what, ok
}

func validate(value any, path []string) error {
	if _, ok := value.(map[any]any); ok {
		return errors.New("a key is not text")
	}

	for _, part := range slices.Backward(path) {
		value = map[string]any{part: value}
	}
	return schema.Validate(value.(map[string]any))
}

func valueAt(value any, part string) any {
	switch v := value.(type) {
	case map[string]any:
		return v[part]
	case []any:
		if i, err := strconv.Atoi(part); err == nil && i < len(v) {
			return v[i]
		}
	}
	return nil
}

// typeHint suggests a value of the right type.
func typeHint(value any, path []string) string {
	switch v := value.(type) {
	case nil:
		return ": it is empty"
	case map[string]any:
		for key, one := range v {
			if _, deep := one.(map[string]any); len(v) == 1 && !deep {
				return fmt.Sprintf(": write %s=%v, or put it in quotes", key, one)
			}
		}
	case int, float64, bool:
		text := fmt.Sprint(v)
		if slices.Contains(durations, path[len(path)-1]) {
			text += "s"
		}
		if validate(text, path) == nil {
			return fmt.Sprintf(": write %q", text)
		}
	case string:
		if strings.ContainsAny(v, noBreak) {
			return ": it has a no-break space, write a normal one"
		}
	}
	if validate([]any{value}, path) == nil {
		return fmt.Sprintf(": write [%q]", fmt.Sprint(value))
	}
	return ""
}

// durations are the keys whose values need a unit.
var durations = []string{
	"interval", "timeout", "start_period", "start_interval", "stop_grace_period", "delay", "monitor", "window",
}

// wrongVolumes parses the short forms of a service's volumes, because compose-go does not report the place of an
// invalid one.
func (l *load) wrongVolumes(service string, volumes any) (wrong []error) {
	list, _ := volumes.([]any)
	for i, v := range list {
		text, ok := v.(string)
		if !ok {
			continue
		}
		if _, err := format.ParseVolume(text); err != nil {
			at := l.sources.position("services", service, "volumes", strconv.Itoa(i))
			if cause := errors.Unwrap(err); cause != nil {
				err = cause
			}
			wrong = append(wrong, fmt.Errorf("%sservice %s: volume %q: %w", at, service, text, err))
		}
	}
	return wrong
}
