package rows

import (
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// directive begins the line of a test's comment that has its tags.
const directive = "//test:tags "

var testName = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)

// Test is a top-level test or fuzz target.
type Test struct {
	// Module and Dir are the directories of its module and its package, from the repository's root.
	Module, Dir string
	Name        string
	Tags        []Tag
	// isLab reports whether its package calls lab.Main.
	isLab bool
	// constraint is its file's build constraint, or nil.
	constraint constraint.Expr
	// uses has the qualified names in its body, such as "skiptest.Long".
	uses map[string]bool
}

func (t Test) String() string { return t.Dir + "/" + t.Name }

func (t Test) has(tag Tag) bool { return slices.Contains(t.Tags, tag) }

// Read returns the tests in a repository, sorted by package and name. It fails for a tag that is unknown or misplaced.
func Read(repository fs.FS) ([]Test, error) {
	var tests []Test
	labs := map[string]bool{}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && hasNoPackages(name):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}

		found, err := readFile(repository, name)
		for _, test := range found {
			if test.Name == "TestMain" {
				labs[test.Dir] = test.uses["lab.Main"]
			} else {
				tests = append(tests, test)
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	for i := range tests {
		tests[i].isLab = labs[tests[i].Dir]
	}
	slices.SortStableFunc(tests, func(a, b Test) int {
		return slices.Compare([]string{a.Dir, a.Name}, []string{b.Dir, b.Name})
	})
	return tests, nil
}

func hasNoPackages(dir string) bool {
	base := path.Base(dir)
	isHidden := dir != "." && strings.HasPrefix(base, ".")
	return isHidden || base == "testdata" || base == "node_modules" || dir == "bin"
}

func readFile(repository fs.FS, name string) ([]Test, error) {
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		return nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	condition, err := constraintOf(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	var tests []Test
	dir := path.Dir(name)
	module := moduleOf(repository, dir)
	for _, declaration := range file.Decls {
		f, isFunction := declaration.(*ast.FuncDecl)
		if !isFunction || f.Recv != nil || !testName.MatchString(f.Name.Name) {
			continue
		}
		test := Test{Module: module, Dir: dir, Name: f.Name.Name, constraint: condition, uses: usesOf(f)}
		test.Tags, err = takeTags(f.Doc)
		if err != nil {
			return nil, fmt.Errorf("%s: %s: %w", name, test.Name, err)
		}
		tests = append(tests, test)
	}

	for _, group := range file.Comments {
		if slices.ContainsFunc(group.List, isDirective) {
			return nil, fmt.Errorf("%s: tags belong in the comment of a test, after %q", name, directive)
		}
	}
	return tests, nil
}

func constraintOf(file *ast.File) (constraint.Expr, error) {
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if comment.Pos() < file.Package && constraint.IsGoBuild(comment.Text) {
				return constraint.Parse(comment.Text)
			}
		}
	}
	return nil, nil
}

func moduleOf(repository fs.FS, dir string) string {
	for ; dir != "."; dir = path.Dir(dir) {
		if _, err := fs.Stat(repository, path.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}

func usesOf(f *ast.FuncDecl) map[string]bool {
	uses := map[string]bool{}
	for node := range ast.Preorder(f) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			if qualifier, ok := selector.X.(*ast.Ident); ok {
				uses[qualifier.Name+"."+selector.Sel.Name] = true
			}
		}
	}
	return uses
}

func isDirective(comment *ast.Comment) bool { return strings.HasPrefix(comment.Text, "//test:") }

// takeTags returns the tags in a comment, and removes their lines from it.
func takeTags(doc *ast.CommentGroup) ([]Tag, error) {
	if doc == nil {
		return nil, nil
	}

	var found []Tag
	var others []*ast.Comment
	for _, comment := range doc.List {
		words, hasTags := strings.CutPrefix(comment.Text, directive)
		if !hasTags {
			others = append(others, comment)
			continue
		}
		for word := range strings.FieldsSeq(words) {
			if !slices.Contains(tags, Tag(word)) {
				return nil, fmt.Errorf("the tag %q is none of %q", word, tags)
			}
			found = append(found, Tag(word))
		}
	}

	doc.List = others
	return found, nil
}
