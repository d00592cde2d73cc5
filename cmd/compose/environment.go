package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/pkg/kvfile"
)

// envFileGaps is what the env files of a service lack.
type envFileGaps struct {
	// missing are the optional files that do not exist, relative to the project.
	missing []string
	// unset are the variables that the files ask for in vain. hasBareNames is set if a line without "=" does so.
	unset        []string
	hasBareNames bool
}

// resolveFiles adds the variables and labels of the files that services name to the services. Values in the service
// itself take precedence.
func (l *load) resolveFiles() {
	l.envFileGaps = map[string]envFileGaps{}
	for _, name := range slices.Sorted(maps.Keys(l.project.Services)) {
		s := l.project.Services[name]
		s.Environment = s.Environment.Resolve(l.lookup)
		var gaps envFileGaps
		inService := func(name string) (string, bool) {
			if value, there := l.lookup(name); there {
				return value, true
			}
			if value := s.Environment[name]; value != nil {
				return *value, true
			}
			gaps.unset = append(gaps.unset, name)
			return "", false
		}
		values := s.Environment.ToMapping()
		for _, f := range s.EnvFiles {
			notes := l.readValues(name, "env_file", f, inService, values)
			l.serviceEnvFiles = append(l.serviceEnvFiles, f.Path)

			isBare := func(note string) bool { return strings.HasSuffix(note, noValue) }
			gaps.hasBareNames = gaps.hasBareNames || f.Format == "raw" || slices.ContainsFunc(notes, isBare)
			if _, err := os.Stat(f.Path); errors.Is(err, fs.ErrNotExist) {
				relative, _ := filepath.Rel(l.dir, f.Path)
				gaps.missing = append(gaps.missing, filepath.ToSlash(cmp.Or(relative, f.Path)))
			}
		}
		l.envFileGaps[name] = gaps
		s.Environment, s.EnvFiles = values.ToMappingWithEquals().OverrideBy(s.Environment), nil
		l.refuseKeysInValues(name, s)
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

// readValues reads one of the files that a service names, and returns the notes on it.
func (l *load) readValues(service, key string, f types.EnvFile, lookup template.Mapping,
	values types.Mapping) (notes []string) {
	if l.refuseKeyInFile(service, key, f.Path) {
		return nil
	}

	var err error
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
	return notes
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
