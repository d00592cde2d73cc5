package cert

import (
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/raft/state"
)

func failedValidation(detail string) error {
	return acme.Problem{Type: acme.ProblemTypeConnection, Detail: detail, Resource: acme.Authorization{}}
}

// TestOutcomeAtEachLevel: a failure has the same parts whether its code is stored or not, and across an upgrade.
func TestOutcomeAtEachLevel(t *testing.T) {
	const closed = " is closed for the CA, or the name points elsewhere"
	want := state.FailedValidation{
		Advice: "port 443" + closed, Answer: "second", Earlier: "port 80" + closed + says + "first",
	}
	for name, codes := range map[string][2]bool{
		"below the level": {false, false},
		"upgraded":        {false, true},
		"at the level":    {true, true},
	} {
		c := &state.Certificate{Challenge: acme.ChallengeTypeHTTP01}
		for i, detail := range []string{"first", "second"} {
			a := &attempt{settings: settings{codes: codes[i]}}
			a.record(c, failedValidation(detail), time.Now())
		}
		f := c.Failure
		if got, ok := validationOf(f); !ok || got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
		stored := f.Code != "" || f.Validation != (state.FailedValidation{})
		if stored != codes[1] {
			t.Errorf("%s: stored %+v", name, f)
		}
	}
}

// TestCodeOutranksText: words in an answer of the CA do not change what a failure with a code means.
func TestCodeOutranksText(t *testing.T) {
	a := &attempt{settings: settings{codes: true}}
	c := &state.Certificate{}
	const answer = "one" + earlier + "two"
	a.record(c, failedValidation(answer), time.Now())
	if got, _ := validationOf(c.Failure); got.Answer != answer || got.Earlier != "" {
		t.Errorf("got %+v", got)
	}
	a.record(c, refusal("no"+says+"192.0.2.1"), time.Now())
	if got, ok := validationOf(c.Failure); ok || got != (state.FailedValidation{}) {
		t.Errorf("a refusal counts as the validation %+v", got)
	}
}
