package project

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/textfile"
)

// The .gitignore files are read here, and not by git, so that they mean the same on every machine: with or without git,
// a repository or the user's own excludes. The syntax follows gitignore(5).

// ignoreRule is a line of a .gitignore file.
type ignoreRule struct {
	dir             string   // of that file
	parts           []string // of the pattern, from dir on
	negated         bool
	onlyDirectories bool
}

// ignoreRules are those that apply in a directory, the strongest last.
type ignoreRules []ignoreRule

// with adds the rules of a directory. A file that cannot be read has none. Unlike git, it understands UTF-16, so that
// the files which the user meant to keep on this machine stay here. It returns rules even with an error.
func (rules ignoreRules) with(dir string) (ignoreRules, error) {
	file := filepath.Join(dir, ".gitignore")
	content, _ := os.ReadFile(file)
	text, err := textfile.Decode(content)
	if err != nil {
		return rules, fmt.Errorf("%s: %w", file, err)
	}
	return slices.Concat(rules, parseIgnoreRules(dir, string(text))), nil
}

func parseIgnoreRules(dir, text string) (rules ignoreRules) {
	for line := range strings.Lines(text) {
		pattern := strings.TrimRight(line, " \r\n")
		if pattern == "" || strings.HasPrefix(pattern, "#") {
			continue
		}
		r := ignoreRule{dir: dir}
		pattern, r.negated = strings.CutPrefix(pattern, "!")
		pattern, r.onlyDirectories = strings.CutSuffix(pattern, "/")
		if !strings.Contains(pattern, "/") {
			pattern = "**/" + pattern
		}
		if strings.HasSuffix(pattern, "/**") {
			pattern += "/*" // everything inside, but not the directory itself
		}
		pattern = strings.ReplaceAll(pattern, "[!", "[^")
		r.parts = strings.Split(strings.TrimPrefix(pattern, "/"), "/")
		rules = append(rules, r)
	}
	return rules
}

// ignores reports whether git ignores a file in a directory that it does not ignore.
func (rules ignoreRules) ignores(file string, kind os.FileMode) bool {
	return rules.pattern(file, kind) != ""
}

// pattern returns the last part of the pattern by which git ignores such a file, or "" if it does not.
func (rules ignoreRules) pattern(file string, kind os.FileMode) string {
	for _, r := range slices.Backward(rules) {
		rel, err := filepath.Rel(r.dir, file)
		if err != nil || (r.onlyDirectories && !kind.IsDir()) {
			continue
		}
		if !matchParts(r.parts, strings.Split(filepath.ToSlash(rel), "/")) {
			continue
		}
		if r.negated {
			return ""
		}
		return r.parts[len(r.parts)-1]
	}
	return ""
}

// matchParts matches the parts of a path. In the pattern, ** stands for any number of them.
func matchParts(pattern, name []string) bool {
	matched := make([]bool, len(name)+1) // whether the pattern so far matches that many parts
	matched[0] = true
	for _, part := range pattern {
		next := make([]bool, len(matched))
		for n := range next {
			if part == "**" {
				next[n] = matched[n] || (n > 0 && next[n-1])
			} else if n > 0 && matched[n-1] {
				next[n], _ = path.Match(part, name[n-1]) // as in git, a malformed pattern matches nothing
			}
		}
		matched = next
	}
	return matched[len(name)]
}

// repositoryAbove returns the nearest directory at or above dir that has a .git, or "".
func repositoryAbove(dir string) string {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if !isMissing(filepath.Join(dir, ".git")) {
			return dir
		}
	}
	return ""
}

// topOf returns the directory at which the rules for a project begin: the top of its repository, or else the project.
// A repository that ignores the whole project, as one for a home directory may, is not the project's.
func topOf(project string) string {
	top := cmp.Or(repositoryAbove(project), project)
	if _, ignored, _ := ignoreRulesAbove(top, project); ignored {
		return project
	}
	return top
}

// ignoreRulesAbove returns the rules of the directories from top to the one above a path, and whether they ignore it.
func ignoreRulesAbove(top, source string) (rules ignoreRules, ignored bool, _ error) {
	rel, err := filepath.Rel(top, source)
	if err != nil || rel == "." || !filepath.IsLocal(rel) {
		return nil, false, nil
	}

	dir := top
	for name := range strings.SplitSeq(rel, string(filepath.Separator)) {
		if rules, err = rules.with(dir); err != nil {
			return rules, ignored, err
		}
		dir = filepath.Join(dir, name)
		ignored = ignored || rules.ignores(dir, os.ModeDir)
	}
	return rules, ignored, nil
}
