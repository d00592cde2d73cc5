package guards

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// results counts the lines of a task that runs testdata/shop/repeat.sh.
type results struct{ ok, failed int }

func (s *swarm) resultsOf(service string) (_ results, log string) {
	s.T.Helper()
	log = s.On(1, "logs", "--raw", service) + "\n"

	return results{ok: strings.Count(log, "ok\n"), failed: strings.Count(log, "failed: ")}, log
}

// awaitSuccess waits until the command that a service repeats succeeds once more, and returns all its results.
func (s *swarm) awaitSuccess(service string) results {
	s.T.Helper()
	before, _ := s.resultsOf(service)

	var now results
	s.await("a success of "+service, func() error {
		var log string
		now, log = s.resultsOf(service)
		if now.ok <= before.ok {
			return fmt.Errorf("its log ends with:\n%s", log[max(0, len(log)-500):])
		}
		return nil
	})
	return now
}

// wantOnlyFailures waits for a result of the command that a service repeats, and checks that it has never succeeded.
func (s *swarm) wantOnlyFailures(service string) {
	s.T.Helper()
	s.await("a result of "+service, func() error {
		got, log := s.resultsOf(service)
		if got.ok > 0 {
			s.T.Fatalf("%s has succeeded %d times, want never", service, got.ok)
		}
		if got.failed == 0 {
			return fmt.Errorf("its log has %q", log)
		}
		return nil
	})
}

// problems returns an entry for each problem in `status`, with its remedy.
func (s *swarm) problems() []string {
	s.T.Helper()
	out, _ := s.try("status", "--format", "{{range .Problems}}{{json .}}\n{{end}}") // it fails if there is an error

	return slices.Collect(strings.Lines(out))
}

// awaitProblem waits until `status` has a problem with all the texts, and returns it.
func (s *swarm) awaitProblem(texts ...string) (problem string) {
	s.T.Helper()
	s.await(fmt.Sprintf("a problem with %q", texts), func() error {
		all := s.problems()
		for _, problem = range all {
			if containsAll(problem, texts) {
				return nil
			}
		}
		return fmt.Errorf("status has:\n%s", strings.Join(all, ""))
	})

	s.T.Log("status:", strings.TrimSpace(problem))
	return problem
}

func containsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

// awaitNoProblem waits until no problem in `status` has any of the texts.
func (s *swarm) awaitNoProblem(texts ...string) {
	s.T.Helper()
	s.await(fmt.Sprintf("the end of the problems with %q", texts), func() error {
		all := strings.Join(s.problems(), "")
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(all, text) }) {
			return fmt.Errorf("status has:\n%s", all)
		}
		return nil
	})
}

// ownMachine is in each problem about a task's connections to its machine.
const ownMachine = "of its own machine"

var extraHosts = regexp.MustCompile(`extra_hosts: \[.*?\]`)

// followAdvice waits until `status` reports a service's connections to its machine, and adds the line that it names to
// the Compose file. It does not deploy.
func (s *swarm) followAdvice(service, port string) {
	s.T.Helper()
	problem := s.awaitProblem("shop_"+service, "port "+port+"/tcp "+ownMachine)
	line := extraHosts.FindString(problem)
	if line == "" {
		s.T.Fatalf("status names no line to add: %s", problem)
	}

	s.addToService(service, strings.ReplaceAll(line, `\"`, `"`))
}
