// Package house has the house rules as tests. They only read the repository's files, need no engine, and take a few
// seconds:
//
//	go test ./tools/house
//
// The rules, by file:
//
//   - form_test.go: gofmt, comments on packages and exported names, no marks of unfinished work;
//   - conditions_test.go: the header of an if or a switch only declares values, or assigns results of which it tests
//     the last; && inside || has parentheses;
//   - reasons_test.go: no code searches the text of a status;
//   - size_test.go: the lengths of files, lines and functions;
//   - imports_test.go: modules that only some layers may import, and packages that only tests may;
//   - layers_test.go: a folder imports only those below it in the map of ARCHITECTURE.md;
//   - tests_test.go: tests do not sleep, skip themselves or make their own bubbles; their tools get installed, and a
//     row of the table runs each of them;
//   - stored_test.go: every type that is stored or sent has a golden file;
//   - releases_test.go: what is recorded of releases is complete, and the tree's version is above theirs;
//   - architecture_test.go: ARCHITECTURE.md names the dependencies that exist;
//   - documents_test.go: the paths, links and anchors in all documents exist;
//   - scripts_test.go: so do the paths in scripts, workflows and the Makefile, and the scripts that Go files name;
//   - labels_test.go: each label has a row with all decisions, and the manual agrees with the rows;
//   - messages_test.go: the messages that docs/troubleshooting.md quotes are in the source;
//   - threats_test.go: the tests that docs/contributing/defenses.md names exist.
//
// source_test.go parses the repository once for all of them. The rules see syntax, not types. A new rule comes with a
// test which shows that it finds a violation, beside it or in self_test.go.
package house
