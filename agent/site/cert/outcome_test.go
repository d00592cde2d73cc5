package cert

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func failedValidation(detail string) error {
	return acme.Problem{Type: acme.ProblemTypeConnection, Detail: detail, Resource: acme.Authorization{}}
}

// TestStoredValidation: a failure has the same parts whether it was stored with its code or, up to format 4, without.
func TestStoredValidation(t *testing.T) {
	const closed = " is closed for the CA, or the name points elsewhere"
	want := state.FailedValidation{
		Advice: "port 443" + closed, Answer: "second", Earlier: "port 80" + closed + says + "first",
	}
	for name, withoutCode := range map[string]int{"both with a code": 0, "the first without": 1, "both without": 2} {
		c := &state.Certificate{Challenge: acme.ChallengeTypeHTTP01}
		for i, detail := range []string{"first", "second"} {
			new(attempt).record(c, failedValidation(detail), time.Now())
			if c.Failure.Code != codeValidationFailed || c.Failure.Reasons == "" {
				t.Errorf("%s: stored %+v, want a code and a table", name, c.Failure)
			}
			if i < withoutCode {
				c.Failure = &state.Failure{Text: c.Failure.Text, Refusals: c.Failure.Refusals}
			}
		}
		if got, ok := validationOf(c.Failure); !ok || got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

// TestCodeOutranksText: words in an answer of the CA do not change what a failure with a code means.
func TestCodeOutranksText(t *testing.T) {
	a := &attempt{}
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

// publicPart returns a message with "…" for each part that its writer has not marked as public.
func publicPart(m reason.Message) (text string) {
	for part, mark := range m.Parts() {
		if mark != reason.MarkPublic {
			part = "…"
		}
		text += part
	}
	return text
}

// TestFailureMarks: our advice is public, and the words of a CA are not.
func TestFailureMarks(t *testing.T) {
	for want, cause := range map[string]error{
		"port 80 is closed for the CA, or the name points elsewhere" + says + "…": failedValidation("its words"),

		"the CA's rate limit is reached: …": acme.Problem{Type: acme.ProblemTypeRateLimited, Detail: "its words"},
		"the CA does not answer: …":         errors.New("its words"),
		"it cannot be used: …":              refusal("it cannot be used: %s", errors.New("its words")),

		"the CA does not answer: its own certificate is not trusted: name its root with " +
			"`meshswarm swarm update --acme-ca`": x509.UnknownAuthorityError{},
	} {
		a := &attempt{}
		c := &state.Certificate{Challenge: acme.ChallengeTypeHTTP01}
		a.record(c, cause, time.Now())
		if got := publicPart(Explain(state.New().View(), c.Failure)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestGiveUpOnce: a lasting failure is written once. One that was stored without a table gets it.
func TestGiveUpOnce(t *testing.T) {
	const text = "no public CA signs this name: use one in a domain of yours, or one that ends in .internal"
	store := state.New()
	create := state.Op{Action: state.Create, Object: &state.Cluster{ID: "swarm", Level: state.Level}}
	if err := store.Apply(1, state.Batch{Ops: []state.Op{create}}); err != nil {
		t.Fatal(err)
	}
	v := store.View()
	s := step{view: v, settings: settingsOf(v, false), host: shop}

	for name, stored := range map[string]*state.Failure{
		"new":             nil,
		"without a table": {Text: text, Settings: s.settings.digest},
	} {
		c := &state.Certificate{Host: shop, Failure: stored}
		c.Modified = 1
		if s.fromCA(c).op == nil {
			t.Fatalf("%s: the failure is not written", name)
		}
		if got := publicPart(Explain(v, c.Failure)); got != text || c.Failure.Text != text {
			t.Errorf("%s: %q is public of %+v", name, got, c.Failure)
		}
		if s.fromCA(c).op != nil {
			t.Errorf("%s: the failure is written again", name)
		}
	}
}
