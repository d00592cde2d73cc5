package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// rate is how a test has fared in all rounds.
type rate struct {
	name     string
	runs     int
	failedIn []string // the names of the rounds
}

func (r rate) share() float64 { return float64(len(r.failedIn)) / float64(r.runs) }

func (r rate) String() string {
	line := fmt.Sprintf("%3.0f %%  %d of %d  %s", 100*r.share(), len(r.failedIn), r.runs, r.name)
	if len(r.failedIn) > 0 {
		line += " (" + strings.Join(r.failedIn, ", ") + ")"
	}
	return line
}

// rates treats the stages in dir as rounds of the same tests. It prints the failure rate of each test that has failed,
// and writes those of all tests into a file. It returns errFailed unless every round has passed. A round that was
// interrupted counts only if a test has failed in it.
func rates(dir string, out io.Writer) error {
	rounds, err := load(dir)
	if err != nil {
		return err
	}
	rounds = slices.DeleteFunc(rounds, func(s stage) bool {
		return !s.Ended && !slices.ContainsFunc(s.Results, result.failed)
	})
	var all, flaky, failures []string
	for _, r := range failureRates(rounds) {
		all = append(all, r.String())
		if len(r.failedIn) > 0 {
			flaky = append(flaky, r.String())
		}
	}
	passed := 0
	for _, round := range rounds {
		lines := round.failures(dir)
		if len(lines) == 0 {
			passed++
		}
		failures = append(failures, lines...)
	}

	var details bytes.Buffer
	printList(&details, "Failure rates", all)
	path := filepath.Join(dir, "rates.txt")
	if err := os.WriteFile(path, details.Bytes(), 0o644); err != nil {
		return err
	}
	printList(out, "Failures", failures)
	printList(out, "Failure rates", flaky)
	fmt.Fprintf(out, "\n%d of %d rounds passed. The rates of all %d tests: %s\n", passed, len(rounds), len(all), path)
	if passed == 0 || passed < len(rounds) {
		return errFailed
	}
	return nil
}

// failureRates returns the rate of each test that has run, the highest first.
func failureRates(rounds []stage) []rate {
	byName := map[string]rate{}
	for _, round := range rounds {
		for _, res := range round.Results {
			if res.Outcome == skip {
				continue
			}
			r := byName[res.name()]
			r.name = res.name()
			r.runs++
			if res.Test == "" { // a package has a result only if it fails outside its tests
				r.runs = len(rounds)
			}
			if res.failed() {
				r.failedIn = append(r.failedIn, round.Name)
			}
			byName[r.name] = r
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b rate) int {
		return cmp.Or(cmp.Compare(b.share(), a.share()), cmp.Compare(a.name, b.name))
	})
}
