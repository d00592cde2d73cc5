package main

import (
	"io"
	"slices"
	"strings"
	"testing"
)

// dockers are the commands of docker and of docker compose.
const dockers = `attach build builder buildx commit compose config container context cp create diff events exec export history image images
import info inspect kill load login logout logs manifest network node pause plugin port ps pull push rename restart rm rmi run save scale
search secret service stack start stats status stop swarm system tag top trust unpause update version volume wait init join`

// TestCommandHints: every command of docker and of docker compose either works or has a hint.
func TestCommandHints(t *testing.T) {
	p := &program{out: io.Discard, err: io.Discard}
	app := p.app()
	for word := range strings.FieldsSeq(dockers) {
		_, err := arrange(app, []string{"meshswarm", word})
		if err != nil && !strings.Contains(err.Error(), ": try `") {
			t.Errorf("%s leads nowhere: %v", word, err)
		}
	}
	// Every command and option in a hint exists.
	hints := map[string]string{}
	for word, does := range commandHints {
		hints[word] = does
	}
	for word := range strings.FieldsSeq(dockers) {
		hints[word] = commandHint("meshswarm", word, nil, app.Commands)
	}
	for word, does := range hints {
		for i, line := range strings.Split(does, "`") {
			line, ours := strings.CutPrefix(line, "meshswarm ")
			if i%2 == 0 || !ours {
				continue
			}
			if _, err := arrange(app, append([]string{"meshswarm"}, strings.Fields(line)...)); err != nil {
				t.Errorf("the hint for %s: %v", word, err)
			}
		}
	}
}

// TestFlagHints: the options in the hints exist, and the options that they replace do not.
func TestFlagHints(t *testing.T) {
	p := &program{out: io.Discard, err: io.Discard}
	app := p.app()
	for path, flags := range flagHints {
		command := slices.Clip(strings.Fields(path))
		for flag, does := range flags {
			if _, err := arrange(app, append(command, flag+"=x")); err == nil || !strings.Contains(err.Error(), does) {
				t.Errorf("%s %s: %v", path, flag, err)
			}
			name, isFlag := strings.CutPrefix(strings.FieldsFunc(does, func(r rune) bool { return r == ' ' || r == ',' })[0], "--")
			if !isFlag {
				continue
			}
			if _, err := arrange(app, append(command, "--"+name+"=x")); err != nil {
				t.Errorf("%s %s: %v", path, flag, err)
			}
		}
	}
}
