package compose

import (
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/usertime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// sleepKey is the top-level key that says how long the stack has to be idle before it sleeps.
	sleepKey = "x-sleep"
	// neverSleep is its value for a stack that stays awake, so that a variable can choose.
	neverSleep = "never"
)

// readSleep returns the value of sleepKey for state.LabelSleep, or "".
func (l *load) readSleep() string {
	value, isSet := l.model[sleepKey]
	text, _ := value.(string)
	if !isSet || text == neverSleep {
		return ""
	}

	after, err := usertime.ParseAge(text)
	if err != nil || after < state.MinSleep {
		l.errorAt([]string{sleepKey},
			"%s: write a time of at least 1s with its unit (s, m, h or d), such as 15m, or %s", sleepKey, neverSleep)
		return ""
	}

	if strings.Contains(text, "d") {
		return inHours(after) // the label has no days
	}
	return text
}

// inHours writes a time without minutes and seconds that are zero at its end, as in "24h".
func inHours(d time.Duration) string {
	text := d.String()
	switch {
	case d%time.Hour == 0:
		return strings.TrimSuffix(text, "0m0s")
	case d%time.Minute == 0:
		return strings.TrimSuffix(text, "0s")
	}
	return text
}

// addSleep gives a service the stack's idle time.
func (l *load) addSleep(name string, spec *swarm.ServiceSpec) {
	_, isLabeled := spec.Labels[state.LabelSleep]
	at := []string{"services", name}

	switch why := state.WhyNoSleep(spec); {
	case l.sleep == "":
	case isLabeled:
		l.errorAbout(at, "deploy.labels has %s, and the stack has %s: keep one of them", state.LabelSleep, sleepKey)
	case why != "":
		l.errorAbout(at, "it cannot sleep, because it has %s: change that, or remove %s", why, sleepKey)
	default:
		spec.Labels[state.LabelSleep] = l.sleep
	}
}
