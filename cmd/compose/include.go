package compose

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"go.yaml.in/yaml/v4"
)

// follow adds the files that a document includes and extends.
func (s *sourceFiles) follow(doc *yaml.Node, path, dir string) error {
	if s.sealed {
		return nil
	}
	top := root(doc)
	if include := child(top, "include"); include != nil && include.Kind == yaml.SequenceNode {
		for _, entry := range include.Content {
			if err := s.include(resolved(entry), dir,
				fmt.Sprintf("%s:%d: ", displayPath(path), entry.Line)); err != nil {
				return err
			}
		}
	}
	services := child(top, "services")
	if services == nil {
		return nil
	}
	seen := map[string]bool{}
	for i := 1; i < len(services.Content); i += 2 {
		_, file := extended(resolved(services.Content[i]))
		file = s.path(file, dir)
		if file == "" || seen[file] || file == path {
			continue
		}
		seen[file] = true
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("%s:%d: service %s extends a service in another file: %w", displayPath(path),
				services.Content[i-1].Line, services.Content[i-1].Value, err)
		}
		if err := s.add(file, filepath.Dir(file), nil); err != nil {
			return err
		}
	}
	return nil
}

func (s *sourceFiles) include(entry *yaml.Node, dir, at string) error {
	paths := entry
	if entry.Kind == yaml.MappingNode {
		paths = child(entry, "path")
	}
	files := texts(paths)
	for i := range files {
		files[i] = s.path(files[i], dir)
	}
	for i, file := range files {
		if strings.Contains(file, "://") {
			return fmt.Errorf("%sinclude: %s: only local files can be included: download it first", at, file)
		}
		project := s.path(scalar(child(entry, "project_directory")), dir)
		if project == "" {
			project = filepath.Dir(files[0])
		}
		if i == 0 {
			if err := s.includedEnv(entry, project, dir); err != nil {
				return fmt.Errorf("%sinclude: %w", at, err)
			}
		}
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("%sinclude: %w", at, err)
		}
		if err := s.add(file, project, nil); err != nil {
			return err
		}
	}
	return nil
}

// path resolves the variables in a path and makes it absolute. An empty path stays empty.
func (s *sourceFiles) path(text, dir string) string {
	if text == "" {
		return ""
	}
	if full, err := template.SubstituteWithOptions(text, s.lookup, template.WithoutLogging); err == nil {
		text = full
	}
	if strings.Contains(text, "://") {
		return text
	}
	if filepath.IsAbs(text) {
		return filepath.Clean(text)
	}
	return filepath.Join(dir, text)
}

// includedEnv reads the env files of an included file. compose-go reads them, too, and truncates values that envFile
// keeps. substitute corrects those.
func (s *sourceFiles) includedEnv(entry *yaml.Node, project, dir string) error {
	files := texts(child(entry, "env_file"))
	for i := range files {
		files[i] = s.path(files[i], dir)
	}
	if len(files) == 0 {
		files = []string{filepath.Join(project, dotenv.DotEnv)}
	}
	for _, path := range files {
		ours := map[string]string{}
		notes, err := readEnvFile(path, s.lookup, ours)
		if errors.Is(err, fs.ErrNotExist) || path == os.DevNull {
			continue
		}
		if err != nil {
			return err
		}
		loud := silence()
		theirs, err := dotenv.ReadFile(path, s.lookup)
		loud()
		if err != nil {
			return fmt.Errorf("%s: %w: next to an included file, it must be in UTF-8, with any literal $ in single "+
				"quotes", displayPath(path), err)
		}
		s.notes = append(s.notes, notes...)
		s.envSources.add(path, ours, s.env)
		for name, value := range ours {
			if err := s.correct(name, theirs[name], value); err != nil {
				return fmt.Errorf("%s: %w", displayPath(path), err)
			}
		}
	}
	return nil
}

// correct remembers the right value of a variable for the one that compose-go reads. If two included files have
// variables of the same name that compose-go truncates to the same text, it returns an error.
func (s *sourceFiles) correct(name, read, value string) error {
	if s.included == nil {
		s.included = map[[2]string]string{}
	}
	key := [2]string{name, read}
	if other, there := s.included[key]; there && other != value {
		return fmt.Errorf("variable %s of two included files would be truncated at its \"$\": write it in "+
			"single quotes", name)
	}
	s.included[key] = value
	return nil
}

// texts returns the values of a list, or a single value as a list.
func texts(n *yaml.Node) []string {
	n = resolved(n)
	if n == nil {
		return nil
	}
	if n.Kind == yaml.ScalarNode {
		return []string{n.Value}
	}
	var out []string
	for _, item := range n.Content {
		out = append(out, scalar(item))
	}
	return out
}
