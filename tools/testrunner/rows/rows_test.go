package rows

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// sample is a repository with every kind of test.
var sample = map[string]string{
	"go.mod": "",
	"raft/raft_test.go": `package raft
func TestMain(m *testing.M) { m.Run() }
func TestVote(t *testing.T) {}
func TestYears(t *testing.T) { skiptest.Long(t) }
// TestSums only computes.
//
//test:tags unraced
func TestSums(t *testing.T) {}
//test:tags fuzzed
func FuzzEntry(f *testing.F) {}
func Testament() {}
func (s suite) TestMethod() {}`,
	"raft/plain_test.go":           "//go:build linux && !race\n\npackage raft\nfunc TestPlain(t *testing.T) {}",
	"raft/testdata/old/a_test.go":  "package old\nfunc TestOld(t *testing.T) {}",
	"raftish/a_test.go":            "package raftish\nfunc TestSimilar(t *testing.T) {}",
	"bin/copy/a_test.go":           "not Go",
	"tools/dist/go.mod":            "",
	"tools/dist/dist_test.go":      "package dist\nfunc TestPackage(t *testing.T) {}",
	"integration/web/main_test.go": "package web\nfunc TestMain(m *testing.M) { lab.Main(m) }",
	"integration/web/web_test.go": `package web
func TestA(t *testing.T) { skiptest.NotInCI(t) }
func TestB(t *testing.T) { lab.AsRoot(t, "mount") }
//test:tags only-root
func TestC(t *testing.T) {}
//test:tags alone basic
func TestLoad(t *testing.T) {}
//test:tags own-engine
//test:tags basic
func TestOwn(t *testing.T) {}
//test:tags trixie
func TestTrixie(t *testing.T) {}`,
}

func read(more map[string]string) ([]Test, error) {
	files := maps.Clone(sample)
	maps.Copy(files, more)

	repository := fstest.MapFS{}
	for name, text := range files {
		repository[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return Read(repository)
}

func mustRead(t *testing.T, more map[string]string) []Test {
	t.Helper()
	tests, err := read(more)
	if err != nil {
		t.Fatal(err)
	}
	return tests
}

var web = labs("web")

func TestSelect(t *testing.T) {
	all := mustRead(t, nil)
	for _, c := range []struct {
		name string
		row  Row
		want string
	}{
		{"a tree has no labs and no other module", Row{Tests: Tests{Packages: words("./...")}},
			"FuzzEntry TestPlain TestSums TestVote TestYears TestSimilar"},
		{"an exception", Row{Tests: Tests{Packages: words("./..."), Except: words("raft/...")}}, "TestSimilar"},
		{"another module", Row{Tests: Tests{Packages: words("tools/dist/...")}}, "TestPackage"},
		{"the race detector", Row{Setting: raced, Tests: Tests{Packages: words("raft/...")}},
			"FuzzEntry TestVote TestYears"},
		{"built-in", Row{Setting: onBuiltin, Tests: Tests{Packages: web}}, "TestA TestB TestC TestOwn"},
		{"Docker", Row{Setting: onDocker, Tests: Tests{Packages: web}}, "TestA TestB TestC"},
		{"no privileges", Row{Setting: ordinary(Builtin), Tests: Tests{Packages: web}}, "TestA TestB TestOwn"},
		{"a tag", Row{Setting: onDocker, Tests: basic("web")}, "TestOwn"},
		{"the whole machine", Row{Turn: Exclusive, Tests: basic("web")}, "TestLoad TestOwn"},
		{"only by its tag", Row{Tests: Tests{Packages: web, Tagged: Trixie}}, "TestTrixie"},
		{"the first part", Row{Tests: shortPart("web", 1, 3)}, "TestA TestOwn"},
		{"the last part", Row{Tests: shortPart("web", 3, 3)}, "TestC"},
	} {
		var got []string
		for _, test := range c.row.Select(all) {
			got = append(got, test.Name)
		}
		if !slices.Equal(got, words(c.want)) {
			t.Errorf("%s: the row has %q, want %q", c.name, got, c.want)
		}
	}
}

func TestReadRefusesWrongTags(t *testing.T) {
	for text, want := range map[string]string{
		"//test:tags lonely\nfunc TestA(t *testing.T) {}":  `TestA: the tag "lonely" is none of`,
		"//test:tag alone\nfunc TestA(t *testing.T) {}":    "tags belong in the comment of a test",
		"//test:tags alone\n\nfunc TestA(t *testing.T) {}": "tags belong in the comment of a test",
		"//test:tags alone\nfunc helper() {}":              "tags belong in the comment of a test",
	} {
		_, err := read(map[string]string{"a/a_test.go": "package a\n" + text})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("reading %q ends with %v, want %q", text, err, want)
		}
	}
}

func TestCommands(t *testing.T) {
	all := mustRead(t, nil)
	run := Run{Checkout: "/c", EngineDir: "/e", Guard: "guard", Long: true}
	const (
		flags  = " -json -vet=off -count=1 -timeout=0 -parallel=8 "
		goTest = " go test -exec=guard" + flags
		plain  = "STRICT=1 BINARY=/c/bin/meshswarm"
	)
	for _, c := range []struct {
		name string
		row  Row
		want []string
	}{
		{"two modules", Row{Tests: Tests{Packages: words("tools/dist raftish raft"), AtOnce: 3}}, []string{
			"tools/dist: " + plain + goTest + "-p=3 -run=. .",
			".: " + plain + goTest + "-p=3 -run=. ./raftish ./raft"}},
		{"most tests", Row{CI: true, Setting: onBuiltin, Tests: Tests{Packages: web}}, []string{
			".: " + plain + " ONCE=1 ENGINE=unix:///e/node/engine/engine.sock" + goTest +
				"-run=. -skip=^(TestLoad|TestTrixie)$ ./integration/web"}},
		{"a few tests", Row{Turn: Exclusive, Setting: installed(ordinary(Podman, "web")), Tests: basic("web")},
			[]string{".: STRICT=1 BINARY=/c/bin/installed/meshswarm IMAGES=web scripts/test/rootless.sh podman" +
				flags + "-p=1 -short -run=^(TestLoad|TestOwn)$ ./integration/web"}},
		{"the race detector", Row{Setting: raced, Tests: Tests{Packages: words("raft")}}, []string{
			".: " + plain + " CGO_ENABLED=1 GORACE=atexit_sleep_ms=0" + goTest +
				"-race -run=. -skip=^(TestSums)$ ./raft"}},
		{"fuzzing",
			Row{Tests: Tests{Packages: words("./..."), Tagged: Fuzzed, Args: words("-a"), LongArgs: words("-b")}},
			[]string{".: " + plain + goTest + "-run=^$ -fuzz=^(FuzzEntry)$ ./raft -a -b"}},
		{"a script", Row{Script: words("do it"), Tests: basic("web")}, []string{".:  do it integration/web/TestOwn"}},
	} {
		var got []string
		for _, command := range c.row.Commands(run, all) {
			line := command.Dir + ": " + strings.Join(command.Env, " ") + " " + strings.Join(command.Args, " ")
			got = append(got, strings.ReplaceAll(line, "MESHSWARM_TEST_", ""))
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: the commands differ (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestCheck(t *testing.T) {
	complete := func() []Row {
		return []Row{
			{Name: "units", Tests: Tests{Packages: words("./... tools/dist")}},
			{Name: "labs", Turn: Exclusive, Setting: onBuiltin, Tests: Tests{Packages: web}},
			{Name: "trixie", Setting: onDocker, Tests: Tests{Packages: web, Tagged: Trixie}},
		}
	}
	const units, labRow, trixie = 0, 1, 2
	missing := func(names ...string) (faults []string) {
		for _, name := range names {
			faults = append(faults, "no row runs all of "+name)
		}
		return faults
	}

	for _, c := range []struct {
		name   string
		files  map[string]string
		change func(table []Row)
		want   []string
	}{
		{name: "every test runs"},
		{name: "a new area", want: missing("integration/mail/TestMail"), files: map[string]string{
			"integration/mail/a_test.go": "package mail\nfunc TestMain(m *M) { lab.Main(m) }\nfunc TestMail(t *T) {}"}},
		{name: "a new module", want: missing("other/TestOther"),
			files: map[string]string{"other/go.mod": "", "other/a_test.go": "package other\nfunc TestOther(t *T) {}"}},
		{name: "a build tag", want: missing("raft/TestSlow"),
			files: map[string]string{"raft/slow_test.go": "//go:build slow\n\npackage raft\nfunc TestSlow(t *T) {}"}},
		{name: "no exclusive row", change: func(table []Row) { table[labRow].Turn = Next },
			want: missing("integration/web/TestLoad")},
		{name: "only in CI", change: func(table []Row) { table[labRow].CI = true },
			want: missing("integration/web/TestA")},
		{name: "only short", change: func(table []Row) { table[units].Tests.Short = true },
			want: missing("raft/TestYears")},
		{name: "only raced", change: func(table []Row) { table[units].Setting = raced },
			want: missing("raft/TestPlain", "raft/TestSums")},
		{name: "only unprivileged", change: func(table []Row) { table[labRow].Setting = ordinary(Builtin) },
			want: missing("integration/web/TestB", "integration/web/TestC")},
		{name: "a forgotten part", change: func(table []Row) { table[labRow].Tests = shortPart("web", 1, 2) },
			want: missing("integration/web/TestB", "integration/web/TestLoad")},
		{name: "a package that is gone", change: func(table []Row) { table[labRow].Tests.Packages = labs("web gone") },
			want: []string{"the row labs has no test in integration/gone"}},
		{name: "no engine", change: func(table []Row) { table[trixie].Setting = Setting{} },
			want: []string{"the row trixie has labs, but no engine"}},
		{name: "beside an exclusive row", change: func(table []Row) { table[trixie].Turn = Beside },
			want: []string{"the row trixie has no row to run beside"}},
		{name: "two rows of one name", change: func(table []Row) { table[trixie].Name = "labs" },
			want: []string{"the row labs exists twice"}},
		{name: "two tests of one name",
			files: map[string]string{"raftish/b_test.go": "package b\n//test:tags trixie\nfunc TestVote(t *T) {}"},
			want: []string{"the row units cannot tell raft/TestVote from raftish/TestVote: rename one",
				"no row runs all of raftish/TestVote"}},
	} {
		table := complete()
		if c.change != nil {
			c.change(table)
		}
		if diff := cmp.Diff(c.want, Check(table, mustRead(t, c.files))); diff != "" {
			t.Errorf("%s: the faults differ (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestEveryNeedHasAPreparation(t *testing.T) {
	var needs []Need
	for _, row := range Table {
		needs = append(needs, row.AllNeeds()...)
	}
	for _, preparation := range Preparations {
		needs = append(needs, preparation.After...)
	}

	slices.Sort(needs)
	if diff := cmp.Diff(slices.Sorted(maps.Keys(Preparations)), slices.Compact(needs)); diff != "" {
		t.Errorf("preparations and needs differ (-prepared +needed):\n%s", diff)
	}
}
