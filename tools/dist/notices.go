package main

import (
	"debug/buildinfo"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// noticesFile has the licences of all that the binaries contain.
const noticesFile = "NOTICES.txt"

var (
	licenceName = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying)([-_.].*)?$`)
	noticeName  = regexp.MustCompile(`(?i)^(notice|patents)(\.(txt|md))?$`)
)

// writeNotices writes the licences of the project, of Go's standard library, and of each module in the binaries.
func writeNotices(targets []target) error {
	goroot, err := run("go", "env", "GOROOT")
	if err != nil {
		return err
	}
	modules, packages := map[string]string{"Go's standard library": goroot}, []string{}
	for _, t := range targets {
		info, err := buildinfo.ReadFile(t.program())
		if err != nil {
			return err
		}
		dirs, err := t.runGo("list", "-deps", "-f",
			"{{with .Module}}{{.Path}} {{.Version}}\t{{.Dir}}\t{{$.Dir}}{{end}}", info.Path)
		if err != nil {
			return err
		}
		roots := map[string]string{}
		for line := range strings.SplitSeq(dirs, "\n") {
			f := strings.Split(line, "\t")
			roots[f[0]], packages = f[1], append(packages, f[2])
		}
		for _, m := range info.Deps {
			modules[m.Path+" "+m.Version] = roots[m.Path+" "+m.Version]
		}
	}
	text, err := licences("meshswarm", ".", nil)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		more, err := licences(name, modules[name], packages)
		if err != nil {
			return err
		}
		text = append(text, more...)
	}
	return os.WriteFile(filepath.Join(out, noticesFile), text, 0o644)
}

// licences returns the licences and notices of a module in the directory root, under headings. Linked packages may have
// their own, so it also looks in those of their directories that are below root, and in the directories between.
func licences(module, root string, packages []string) (text []byte, err error) {
	dirs := map[string]bool{root: true}
	for _, dir := range packages {
		for ; strings.HasPrefix(dir, root+"/"); dir = filepath.Dir(dir) {
			dirs[dir] = true
		}
	}
	licensed := false
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		files, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("look for the licence of %s: %w", module, err)
		}
		for _, f := range files {
			isLicence := licenceName.MatchString(f.Name()) && filepath.Ext(f.Name()) != ".go"
			wanted := isLicence || noticeName.MatchString(f.Name())
			if f.IsDir() || !wanted {
				continue
			}
			path := filepath.Join(dir, f.Name())
			content, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			if isLicence && dir == root {
				licensed = true
			}
			text = fmt.Appendf(text, "==== %s: %s\n\n%s\n", module, strings.TrimPrefix(path, root+"/"), content)
		}
	}
	if !licensed {
		return nil, fmt.Errorf("%s has no licence file in %s, so it cannot be part of a release", module, root)
	}
	return text, nil
}
