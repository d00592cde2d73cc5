package devices

import (
	"encoding/json"
	"slices"
	"strings"
)

// ProblemsLabel records the devices that a service could not have at its last deploy, as a JSON list of Problem. Only
// messages depend on it.
const ProblemsLabel = "meshswarm-stack.device-problems"

// maxWhy limits Problem.Why, which grows with the number of nodes.
const maxWhy = 1000

// Problem is a device that no task could have.
type Problem struct {
	// Entry is an entry of Label, or the name that messages have for an invalid entry.
	Entry string `json:"entry"`
	// Why has the cause and the remedy.
	Why string `json:"why"`
	// LeftOut is set if the service runs without the device. Otherwise its new tasks wait for it.
	LeftOut bool `json:"leftOut,omitempty"`
}

// Name returns the device for messages.
func (p Problem) Name() string {
	if d, err := Parse(p.Entry); err == nil {
		return d.Describe()
	}
	return p.Entry
}

// Without describes a device that was left out. The text follows the name of the service.
func (p Problem) Without() string { return "runs without " + p.Name() + ", because " + p.Why }

// SetProblems replaces the problems in a service's labels.
func SetProblems(labels map[string]string, all []Problem) {
	if len(all) == 0 {
		delete(labels, ProblemsLabel)
		return
	}
	all = slices.Clone(all[:min(len(all), maxDevices)])
	for i, p := range all {
		if len(p.Why) > maxWhy {
			all[i].Why = strings.ToValidUTF8(p.Why[:maxWhy], "") + "…"
		}
	}
	text, _ := json.Marshal(all) // plain data
	labels[ProblemsLabel] = string(text)
}

// Problems returns the problems in a service's labels. It leaves out those that a later change of Label has ended.
func Problems(labels map[string]string) (leftOut, awaited []Problem) {
	var all []Problem
	if text := labels[ProblemsLabel]; text == "" || json.Unmarshal([]byte(text), &all) != nil {
		return nil, nil
	}
	present := In(labels)
	for _, p := range all {
		has := slices.ContainsFunc(present, func(d Device) bool { return d.String() == p.Entry })
		switch {
		case p.LeftOut && !has:
			leftOut = append(leftOut, p)
		case !p.LeftOut && has:
			awaited = append(awaited, p)
		}
	}
	return leftOut, awaited
}
