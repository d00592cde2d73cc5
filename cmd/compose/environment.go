package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/pkg/kvfile"
)

// resolveFiles adds the variables and labels of the files that services name to the services. Values in the service
// itself take precedence.
func (l *load) resolveFiles() {
	for _, name := range slices.Sorted(maps.Keys(l.project.Services)) {
		s := l.project.Services[name]
		s.Environment = s.Environment.Resolve(l.lookup)
		inService := func(name string) (string, bool) {
			if value, there := l.lookup(name); there {
				return value, true
			}
			if value := s.Environment[name]; value != nil {
				return *value, true
			}
			return "", false
		}
		values := s.Environment.ToMapping()
		for _, f := range s.EnvFiles {
			l.readValues(name, "env_file", f, inService, values)
			l.serviceEnvFiles = append(l.serviceEnvFiles, f.Path)
		}
		s.Environment, s.EnvFiles = values.ToMappingWithEquals().OverrideBy(s.Environment), nil
		labels := types.Mapping{}
		for _, path := range s.LabelFiles {
			l.readValues(name, "label_file", types.EnvFile{Path: path, Required: true}, unknown, labels)
		}
		maps.Copy(labels, s.Labels)
		if len(labels) > 0 {
			s.Labels = types.Labels(labels)
		}
		s.LabelFiles = nil
		l.project.Services[name] = s
	}
}

func unknown(string) (string, bool) { return "", false }

// readValues reads one of the files that a service names.
func (l *load) readValues(service, key string, f types.EnvFile, lookup template.Mapping, values types.Mapping) {
	notes, err := []string(nil), error(nil)
	switch f.Format {
	case "", dotenv.DotEnv:
		notes, err = readEnvFile(f.Path, lookup, values)
	case "raw":
		err = readRawFile(f.Path, lookup, values)
	default:
		err = fmt.Errorf("unknown format %q: write raw, or leave it out", f.Format)
	}
	for _, note := range notes {
		if !slices.Contains(l.notes, note) {
			l.notes = append(l.notes, note)
		}
	}
	if err != nil && (bool(f.Required) || !errors.Is(err, fs.ErrNotExist)) {
		l.errorAbout([]string{"services", service, key}, "%s: %w", key, err)
	}
}

// readRawFile reads an env file as `docker stack deploy` does: everything after "=" is the value.
func readRawFile(path string, lookup template.Mapping, values map[string]string) error {
	text, err := readLimited(path, maxEnvFile)
	if err != nil {
		return err
	}
	if text, err = decoded(path, text); err != nil {
		return err
	}
	list, err := kvfile.ParseFromReader(bytes.NewReader(text), lookup)
	if err != nil {
		return fmt.Errorf("%s: %w", displayPath(path), err)
	}
	for _, one := range list {
		name, value, _ := strings.Cut(one, "=")
		values[name] = value
	}
	return nil
}
