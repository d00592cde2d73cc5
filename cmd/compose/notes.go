package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// weight orders notes: the most surprising ones come first.
type weight int

const (
	differs  weight = iota // something differs from the files
	noEffect               // a key has no effect, and most services do not need it
)

// note is a note on one place in the files. Notes with the same text on several services are combined.
type note struct {
	weight
	at      string   // "compose.yaml:12: "
	kind    string   // service, network, …: what the note is about; "" if that has no name
	subject []string // their names
	text    string
}

func (n note) String() string {
	if n.kind == "" {
		return n.at + n.text
	}
	return n.at + names(n.kind, n.subject) + ": " + n.text
}

// names formats "service a" or "services a, b and c".
func names(kind string, list []string) string {
	if len(list) == 1 {
		return kind + " " + list[0]
	}
	last := len(list) - 1
	return kind + "s " + strings.Join(list[:last], ", ") + " and " + list[last]
}

// noteAt adds a note on a place in the files.
func (l *load) noteAt(path []string, format string, args ...any) {
	l.addNote(note{weight: differs, at: l.sources.position(path...), text: fmt.Sprintf(format, args...)})
}

// noteAbout adds a note on the object at the start of a path, such as a service. The note names that object first, and
// is combined with the same note on other objects.
func (l *load) noteAbout(path []string, format string, args ...any) {
	l.addNote(l.objectNote(differs, path, fmt.Sprintf(format, args...)))
}

// noteUnmet is noteAbout for something without which a task may fail. A failed deploy names it as a likely cause.
func (l *load) noteUnmet(path []string, format string, args ...any) {
	n := l.objectNote(differs, path, fmt.Sprintf(format, args...))
	l.unmet = append(l.unmet, n)
	l.addNote(n)
}

// caution is noteAbout for something that the files rely on, and that Compose does not give either. Every deploy
// prints it while it is new.
func (l *load) caution(path []string, format string, args ...any) {
	n := l.objectNote(differs, path, fmt.Sprintf(format, args...))
	l.stack.Cautions = append(l.stack.Cautions, n.String())
	l.addNote(n)
}

// unmetOf returns the notes of noteUnmet on a service, and on its secrets and configs.
func (l *load) unmetOf(service string) (texts []string) {
	uses := map[string]bool{"service " + service: true}
	for _, r := range l.project.Services[service].Secrets {
		uses["secret "+r.Source] = true
	}
	for _, r := range l.project.Services[service].Configs {
		uses["config "+r.Source] = true
	}

	for _, n := range l.unmet {
		if uses[n.kind+" "+n.subject[0]] {
			texts = append(texts, n.String())
		}
	}
	return texts
}

// noteNoEffect is noteAbout for a key that most services do not miss.
func (l *load) noteNoEffect(path []string, format string, args ...any) {
	l.addNote(l.objectNote(noEffect, path, fmt.Sprintf(format, args...)))
}

func (l *load) objectNote(w weight, path []string, text string) note {
	kind := strings.TrimSuffix(path[0], "s")
	return note{weight: w, at: l.sources.position(path...), kind: kind, subject: []string{path[1]}, text: text}
}

func (l *load) addNote(n note) {
	for i := range l.placeNotes {
		same := &l.placeNotes[i]
		if same.weight != n.weight || same.kind != n.kind || same.text != n.text {
			continue
		}
		if n.kind != "" && !slices.Contains(same.subject, n.subject[0]) {
			same.subject = append(same.subject, n.subject[0])
		}
		if n.kind != "" || same.at == n.at {
			return
		}
	}
	l.placeNotes = append(l.placeNotes, n)
}

// collectNotes adds the notes to the stack: first those on values, then the others, the most important first.
func (l *load) collectNotes() {
	for i := range l.stack.Services {
		s := &l.stack.Services[i]
		s.Unmet = l.unmetOf(s.Key)
	}

	l.stack.Cautions = slices.Concat(l.unsetNotes(), l.stack.Cautions)
	l.stack.Notes = slices.Concat(l.stack.Notes, l.valueNotes())
	slices.SortStableFunc(l.placeNotes, func(a, b note) int { return cmp.Compare(a.weight, b.weight) })
	for _, n := range l.placeNotes {
		l.stack.Notes = append(l.stack.Notes, n.String())
	}
}
