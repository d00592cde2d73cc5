package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// accepted returns the files of the corpus whose golden file has a stack, and no error.
func accepted(t *testing.T) (files []string) {
	t.Helper()
	for _, file := range corpus(t) {
		golden, err := os.ReadFile(strings.TrimSuffix(file, ".yaml") + ".golden")
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(string(golden), "error: ") {
			files = append(files, file)
		}
	}
	if len(files) < 100 {
		t.Fatalf("only %d files of the corpus make a stack", len(files))
	}
	return files
}

// TestMergedAgain: for every file of the corpus that makes a stack, the output of Merged makes the same stack, and
// Merged does not change it again.
func TestMergedAgain(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	for _, file := range accepted(t) {
		t.Run(file, func(t *testing.T) {
			want, err := Load(t.Context(), sourceOf(t, file))
			if err != nil {
				t.Fatal(err)
			}
			text, _, err := Merged(t.Context(), sourceOf(t, file))
			if err != nil {
				t.Fatal(err)
			}
			printed := func() Source {
				return Source{Files: []string{stdin}, Stdin: strings.NewReader(string(text)), Stack: want.Name,
					Env: sourceOf(t, file).Env}
			}
			got, err := Load(t.Context(), printed())
			if err != nil {
				t.Fatalf("%v in\n%s", err, text)
			}
			if diff := cmp.Diff(meant(want), meant(got), cmp.AllowUnexported(Service{})); diff != "" {
				t.Errorf("it means something else (-file +printed):\n%s\n%s", diff, text)
			}
			again, _, err := Merged(t.Context(), printed())
			if diff := cmp.Diff(string(text), string(again)); diff != "" || err != nil {
				t.Errorf("printed again it differs: %v\n%s", err, diff)
			}
		})
	}
}

// meant is a stack without what refers to its files.
func meant(s *Stack) *Stack {
	out := *s
	out.Notes, out.Files, out.Services, out.Inputs = nil, nil, nil, nil
	out.Cautions, out.Inactive, out.Configs, out.Variables = nil, nil, nil, nil
	for _, one := range s.Configs {
		one.Gaps = nil
		out.Configs = append(out.Configs, one)
	}
	for _, one := range s.Services {
		one.At, one.BuildAt = "", ""
		one.Gaps, one.Unmet = nil, nil
		out.Services = append(out.Services, one)
	}
	return &out
}

// TestMergedRaw: with variables left in, the output makes the same stack if they have the same values. Those of an
// included file may come from its own .env.
func TestMergedRaw(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	files := slices.DeleteFunc(accepted(t), func(file string) bool {
		text, _ := os.ReadFile(file)
		// In photo_library.yaml, a variable determines which service another one extends.
		return strings.Contains("\n"+string(text), "\ninclude:") || filepath.Base(file) == "photo_library.yaml"
	})
	if len(files) < 80 {
		t.Errorf("only %d files are compared", len(files))
	}
	for _, file := range files {
		t.Run(file, func(t *testing.T) {
			from := sourceOf(t, file)
			want, err := Load(t.Context(), from)
			if err != nil {
				t.Fatal(err)
			}
			raw := from
			raw.Raw = true
			text, _, err := Merged(t.Context(), raw)
			if err != nil {
				t.Fatal(err)
			}
			from.Files, from.Stdin, from.Stack = []string{stdin}, strings.NewReader(string(text)), want.Name
			got, err := Load(t.Context(), from)
			if err != nil {
				t.Fatalf("%v in\n%s", err, text)
			}
			if diff := cmp.Diff(meant(want), meant(got), cmp.AllowUnexported(Service{})); diff != "" {
				t.Errorf("it means something else (-file +printed):\n%s\n%s", diff, text)
			}
		})
	}
}

// TestMergedWithoutName: if the stack has no name yet, the output still leaves it open.
func TestMergedWithoutName(t *testing.T) {
	file := "services: {a: {image: x, hostname: \"${COMPOSE_PROJECT_NAME:-none}-1\"}}"
	text, _, err := Merged(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(file)})
	if err != nil {
		t.Fatal(err)
	}
	from := Source{Files: []string{stdin}, Stdin: strings.NewReader(string(text)), Stack: "shop"}
	stack, err := Load(t.Context(), from)
	if err != nil {
		t.Fatal(err)
	}
	if name := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Hostname; name != "shop-1" {
		t.Errorf("the host is %s in\n%s", name, text)
	}
}

// TestMergedWithTwoNames: the output has the name of neither stack, so that it fits the one that it is deployed as.
func TestMergedWithTwoNames(t *testing.T) {
	file := "name: shop\nservices: {a: {image: x, hostname: \"${COMPOSE_PROJECT_NAME}-1\"}}"
	text, notes, err := Merged(t.Context(), Source{
		Files: []string{stdin}, Stdin: strings.NewReader(file), Env: []string{"COMPOSE_PROJECT_NAME=staging"},
	})
	if err != nil || !strings.Contains(string(text), "${COMPOSE_PROJECT_NAME}-1") || len(notes) != 1 {
		t.Errorf("%v, with the notes %q:\n%s", err, notes, text)
	}
}
