package engine

import (
	"strings"
	"sync"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
)

// keptEvents is how many events are kept for clients that ask for the past.
const keptEvents = 256

// eventLog keeps the last events, and passes new ones on.
type eventLog struct {
	mu   sync.Mutex
	last []events.Message
	subs map[chan any]filters.Args
}

func newEventLog() *eventLog { return &eventLog{subs: map[chan any]filters.Args{}} }

func (l *eventLog) add(kind events.Type, action events.Action, id string, attributes map[string]string) {
	now := time.Now()
	m := events.Message{
		Type: kind, Action: action, Actor: events.Actor{ID: id, Attributes: attributes}, Scope: "local",
		Time: now.Unix(), TimeNano: now.UnixNano(),
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = append(l.last, m)
	if len(l.last) > 2*keptEvents {
		l.last = append([]events.Message(nil), l.last[keptEvents:]...)
	}
	for ch, f := range l.subs {
		if !matchesEvent(f, m) {
			continue
		}
		select {
		case ch <- m:
		default: // a client that does not read must not stop the engine
		}
	}
}

func matchesEvent(f filters.Args, m events.Message) bool {
	for kind := range strings.FieldsSeq("config container daemon network node plugin secret service volume") {
		if !f.Contains(kind) {
			continue
		}
		namesActor := f.FuzzyMatch(kind, m.Actor.ID) || f.FuzzyMatch(kind, m.Actor.Attributes["name"])
		if string(m.Type) != kind || !namesActor {
			return false
		}
	}
	action, _, _ := strings.Cut(string(m.Action), ":") // like "health_status: healthy"
	image := m.Actor.Attributes["image"]
	repository := image
	if ref, err := reference.ParseNormalizedNamed(image); err == nil {
		repository = reference.FamiliarName(ref)
	}
	matchesAction := f.ExactMatch("event", string(m.Action)) || f.ExactMatch("event", action)
	matchesImage := f.ExactMatch("image", image) || f.ExactMatch("image", repository)
	return f.ExactMatch("type", string(m.Type)) &&
		f.ExactMatch("scope", m.Scope) &&
		matchesAction &&
		matchesImage &&
		f.MatchKVList("label", m.Actor.Attributes)
}

// SubscribeToEvents implements Docker's system backend.
func (l *eventLog) SubscribeToEvents(since, until time.Time, f filters.Args) ([]events.Message, chan any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var past []events.Message
	for _, m := range l.last {
		at := time.Unix(0, m.TimeNano)
		afterSince := !since.IsZero() && !at.Before(since) // without since, no past event is wanted
		beforeUntil := until.IsZero() || !at.After(until)
		if afterSince && beforeUntil && matchesEvent(f, m) {
			past = append(past, m)
		}
	}
	ch := make(chan any, keptEvents)
	if until.IsZero() || until.After(time.Now()) {
		l.subs[ch] = f
	}
	return past, ch
}

// UnsubscribeFromEvents implements Docker's system backend.
func (l *eventLog) UnsubscribeFromEvents(ch chan any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.subs, ch)
}
