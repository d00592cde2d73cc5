package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// maxProblems is how many problems are tracked individually. The rest are reported as one, with the key keyMore.
	maxProblems = 100
	keyMore     = "more"
	// Limits of a problem's texts, in bytes.
	maxName, maxText, maxStoredText = 100, 600, 160
)

// activeProblem is a problem that every look, the periodic check for problems, has found since it began.
type activeProblem struct {
	health.Problem
	key string
	// since is when it began, and errorSince when it last became an error.
	since, errorSince time.Time
}

func (s activeProblem) stored() state.ReportedProblem {
	return state.ReportedProblem{
		Key: s.key, Severity: s.Severity, Kind: s.Kind, Name: s.Name, Text: reason.Clip(s.Text, maxStoredText),
	}
}

// news is the content of one message.
type news struct {
	begun []activeProblem
	over  []state.ReportedProblem
}

// ledger compares the problems with what one webhook has been told. Its maps are by key.
type ledger struct {
	grace time.Duration
	// told holds the problems that the receiver has been told about. tried holds those in messages that failed. Their
	// end is reported, too, so that a problem is not missed if the receiver was down for as long as it lasted.
	told, tried map[string]state.ReportedProblem
	// present are the problems of the last look, the worst first. absent maps each known problem that has disappeared
	// to the time when it did.
	present []activeProblem
	absent  map[string]time.Time
	looked  time.Time
}

func newLedger(grace time.Duration, told []state.ReportedProblem) *ledger {
	l := &ledger{grace: grace, told: map[string]state.ReportedProblem{}, tried: map[string]state.ReportedProblem{}}
	for _, p := range told {
		p.Text = allowlist.Unquoted(p.Text) // stored data of 0.4 has it whole, and its end repeats it
		l.told[p.Key] = p
	}
	return l
}

// known returns the problems whose end has to be reported.
func (l *ledger) known() map[string]state.ReportedProblem {
	all := maps.Clone(l.told)
	maps.Copy(all, l.tried)
	return all
}

// observe records the problems that a look found, the worst first. An incomplete look ends no problem.
func (l *ledger) observe(now time.Time, problems []health.Problem, complete bool) {
	before, known, seen := map[string]activeProblem{}, l.known(), map[string]bool{}
	for _, s := range l.present {
		before[s.key] = s
	}
	l.present, l.looked = nil, now
	add := func(key string, p health.Problem) {
		s := activeProblem{p, key, cmp.Or(before[key].since, now), before[key].errorSince}
		s.Name, s.Text = reason.Clip(p.Name, maxName), reason.Clip(p.Text, maxText)
		if before[key].Severity != health.Error {
			s.errorSince = now
		}
		l.present = append(l.present, s)
	}
	var more []health.Problem
	free := maxProblems - len(known)
	for _, p := range problems {
		key := p.Key()
		if p.Severity == health.Info || seen[key] {
			continue
		}
		seen[key] = true
		if _, ok := known[key]; !ok {
			free--
			if free < 0 {
				more = append(more, p)
				continue
			}
		}
		add(key, p)
	}
	seen[keyMore] = len(more) > 0
	if seen[keyMore] {
		add(keyMore, health.Problem{Severity: more[0].Severity, Kind: health.KindSwarm, Command: "meshswarm status",
			Text: fmt.Sprintf("has more problems than are reported one by one: %d", len(more))})
	}
	absent := map[string]time.Time{}
	for key := range known {
		if complete && !seen[key] {
			absent[key] = cmp.Or(l.absent[key], now)
		}
	}
	l.absent = absent
}

// isSettled reports whether the receiver has been told all that the last look has found.
func (l *ledger) isSettled() bool {
	isNews := func(s activeProblem) bool { return l.told[s.key].Severity != s.Severity }
	return !l.looked.IsZero() && len(l.absent) == 0 && !slices.ContainsFunc(l.present, isNews)
}

// due returns the unreported problems and resolutions that have lasted for the grace period, and whether to send them
// now. While others are still within their grace period, it waits for up to half a period more: one failure often has
// several effects, which belong in one message.
func (l *ledger) due() (n news, ok bool) {
	var oldest time.Duration
	var coming bool
	ripe := func(since time.Time) bool {
		age := l.looked.Sub(since)
		oldest, coming = max(oldest, age), coming || age < l.grace
		return age >= l.grace
	}
	for _, s := range l.present {
		was, told := l.told[s.key]
		var isDue bool
		switch {
		case !told:
			isDue = ripe(s.since)
		case was.Severity != health.Error && s.Severity == health.Error:
			isDue = ripe(s.errorSince)
		}
		if isDue {
			n.begun = append(n.begun, s)
		}
	}
	known := l.known()
	for key, since := range l.absent {
		if p, ok := known[key]; ok && ripe(since) {
			n.over = append(n.over, p)
		}
	}
	slices.SortFunc(n.over, byName)
	return n, oldest >= l.grace && (!coming || oldest-l.grace >= l.grace/2)
}

// sent records the outcome of a message.
func (l *ledger) sent(n news, arrived bool) {
	for _, s := range n.begun {
		l.tried[s.key] = s.stored()
		if arrived {
			l.told[s.key] = s.stored()
			delete(l.tried, s.key)
		}
	}
	for _, p := range n.over {
		if arrived {
			delete(l.told, p.Key)
			delete(l.tried, p.Key)
		}
	}
}

// reported returns the problems that the receiver has been told about, which is the part of the ledger that is stored.
func (l *ledger) reported() []state.ReportedProblem {
	return slices.SortedFunc(maps.Values(l.told), byName)
}

func byName(a, b state.ReportedProblem) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key))
}
