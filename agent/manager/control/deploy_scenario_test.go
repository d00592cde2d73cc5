package control

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	gocmp "github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
	"github.com/meshswarm/meshswarm/state"
)

// TestDeployScenarios runs the files in testdata/deploys, in simulated time. "== NAME" begins a scenario with an empty
// swarm, and lines that begin with ">" are the results of the command before them. The commands are:
//
//	deploy [unsafe] [prune]: SERVICES   submit a deploy (see parseServices), and wait until all have ended
//	submit [unsafe] [prune]: SERVICES   only submit it
//	deploy partial: SERVICES            a deploy of named services
//	deploy rollback: SERVICES           the request of a rollback to the first deploy
//	wait [DURATION]                     wait for a time, or until all deploys have ended
//	set SERVICE IMAGE, scale SERVICE N, unlabel SERVICE KEY, roll-back SERVICE, rm SERVICE    changes by hand
//	bring SERVICE VERSION               give one service other files by hand
//	stop [force], start, states         stop or start the stack, or print the tasks and labels that clients see
//	verdict SERVICE [CHANGE]            wait for the outcome of a change by hand, as a command does
//	edit: SERVICE                       give a service another spec by hand
//	elect                               replace the leader
//	show, messages, status              print the history and the services, the last output, or the failed deploys
//	progress, took                      print what the last deploy waits for, or how long it has taken, to 10 s
//	sites                               print the problems of the sites' tasks
//	audit                               print the new entries of the audit log
//	mounts                              print the services' volumes
//	numbers                             print the deploy of each running task
//	files                               print which tasks have started with which version of the project's files
func TestDeployScenarios(t *testing.T) {
	update := updatetest.Requested(t).Results
	files, err := filepath.Glob("testdata/deploys/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scenarios: ", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var all strings.Builder
		for _, want := range strings.Split(string(text), "== ")[1:] {
			name, _, _ := strings.Cut(want, "\n")
			t.Run(name, func(t *testing.T) {
				bubbletest.Test(t, func(t *testing.T) {
					got := runScenario(newWorld(t), want)
					all.WriteString("== " + got)
					if diff := gocmp.Diff(want, got); diff != "" && !update {
						t.Errorf("%s (-want +got); %s:\n%s", file, updatetest.Hint, diff)
					}
				})
			})
		}
		if update && !t.Failed() {
			if err := os.WriteFile(file, []byte(all.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

var taskID = regexp.MustCompile(`\b[a-z0-9]{25}\b`)

func runScenario(w *world, text string) string {
	name, commands, _ := strings.Cut(text, "\n")
	out := name + "\n"
	for line := range strings.Lines(commands) {
		if strings.HasPrefix(line, ">") {
			continue
		}
		out += line
		line = strings.TrimSpace(line)
		if line != "" && line[0] != '#' {
			for _, result := range w.command(line) {
				out += "> " + taskID.ReplaceAllString(result, "ID") + "\n"
			}
		}
	}
	w.checkHooks()
	return out
}

func (w *world) command(line string) (results []string) {
	head, services, _ := strings.Cut(line, ": ")
	words := strings.Fields(head)
	var err error
	switch words[0] {
	case "deploy", "submit":
		var p api.DeployProgress
		p, err = w.submit(services, words[1:]...)
		if last := w.history(); err == nil && (p.Number != last[len(last)-1].Number || p.Phase != state.PhaseQueued) {
			results = append(results, fmt.Sprintf("deploy %d: %s", p.Number, p.Phase))
		}
		if words[0] == "deploy" {
			w.settle()
		}
	case "wait":
		if len(words) == 1 {
			w.settle()
			break
		}
		pause, err := time.ParseDuration(words[1])
		w.must(err)
		w.pass(pause)
	case "set":
		err = w.byHand(words[1], func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = words[2] })
	case "scale":
		n, _ := strconv.ParseUint(words[2], 10, 8)
		err = w.byHand(words[1], func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = &n })
	case "unlabel":
		err = w.byHand(words[1], func(s *swarm.ServiceSpec) { delete(s.Labels, words[2]) })
		results = w.warnings
	case "rm":
		err = w.backend.RemoveService(words[1])
	case "stop":
		err = w.backend.stop(testStack, len(words) > 1)
	case "start":
		err = w.backend.start(testStack)
	case "states":
		results = w.showStates()
	case "verdict":
		results = w.awaitVerdict(words[1], api.AwaitedChange{Kind: api.ChangeKind(strings.Join(words[2:], ""))})
	case "edit":
		err = w.edit(services)
	case "roll-back":
		err = w.rollBackByHand(words[1])
	case "elect":
		w.elect()
	case "show":
		results = append(w.showHistory(), w.showServices()...)
	case "messages":
		for _, m := range w.history()[len(w.history())-1].Run.Messages {
			if !m.Progress { // what it waits for depends on timing
				results = append(results, m.Text)
			}
		}
	case "progress":
		last := w.history()[len(w.history())-1]
		p := deploy.Progress(last, w.backend.stackView(w.store.View(), testStack), 0)
		results = []string{"waits for " + p.Waiting}
		for _, s := range p.Services {
			results = append(results, s.Name+": "+s.Text)
		}
	case "took":
		run := w.history()[len(w.history())-1].Run
		results = []string{"less than " + (run.Moved.Sub(run.Began).Truncate(10*time.Second) + 10*time.Second).String()}
	case "sites":
		for _, site := range ListSites(w.store.View(), time.Now()) {
			results = append(results, site.Route+": "+cmp.Or(site.TaskProblem, "no problem"))
		}
	case "mounts":
		for _, s := range w.store.View().Services() {
			for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
				results = append(results, s.Spec.Name+" "+m.Source)
			}
		}
	case "numbers":
		for _, t := range w.store.View().Tasks() {
			if t.Status.State == swarm.TaskStateRunning {
				results = append(results, fmt.Sprintf("%s #%d", strings.TrimSuffix(t.Name(), "."+t.ID), t.Deploy))
			}
		}
		slices.Sort(results)
	case "audit":
		results = w.takeAudited()
	case "files":
		results = w.files.takeEvents()
	case "bring":
		err = w.byHand(words[1], func(s *swarm.ServiceSpec) { mountFiles(s.TaskTemplate.ContainerSpec, words[2]) })
	case "status":
		results = []string{fmt.Sprintf("%+v", FailedDeploys(w.store.View()))}
	default:
		w.t.Fatalf("unknown command %q", line)
	}
	if err != nil {
		results = append(results, "error: "+err.Error())
	}
	return results
}

func (w *world) showHistory() (lines []string) {
	history := w.history()
	for _, d := range history {
		line := fmt.Sprint(d.Number, " ", cmp.Or(string(d.Outcome), string(d.Run.Phase)))
		if d.Number == deploy.Current(history) {
			line += ", current"
		}
		lines = append(lines, strings.TrimSuffix(line+": "+d.Error, ": "))
		p := deploy.Progress(d, nil, 0)
		add := func(what string, values ...string) {
			if text := strings.Join(values, ", "); text != "" {
				lines = append(lines, "    "+what+": "+text)
			}
		}
		if f := p.Failure; f != nil {
			add("log", f.Log...)
			add("not done", f.Left...)
			add("not undone", f.NotUndone)
		}
		add("undone", p.Undone...)
		add("protected", d.Run.Protected...)
		for _, s := range p.Stayed {
			add(s.Name+" stays", s.Why)
		}
		if text, _ := json.Marshal(d); !d.Unfinished() && strings.Contains(string(text), "Login") {
			w.t.Errorf("deploy %d has ended, and keeps a login", d.Number)
		}
	}
	return lines
}

func (w *world) showServices() (lines []string) {
	v := w.store.View()
	for _, s := range v.Services() {
		if s.PendingDelete {
			continue
		}
		c := s.Spec.TaskTemplate.ContainerSpec
		words := slices.Concat([]string{s.Spec.Name + "=" + c.Image}, c.Env,
			strings.Fields(s.Spec.Labels[state.LabelWeb]))
		if deploy.HasCopies(&s.Spec) {
			words = append(words, "copies")
		}
		if login, _ := base64.URLEncoding.DecodeString(s.RegistryAuth); len(login) > 0 {
			words = append(words, "as "+strings.Split(string(login), `"`)[3])
		}
		// A task that keeps crashing runs in one moment, and not in the next.
		running := slices.DeleteFunc(runningImages(v, s), func(image string) bool {
			return strings.Contains(image, ":crash") || strings.Contains(image, ":late")
		})
		lines = append(lines, fmt.Sprint(strings.Join(words, " "), " runs ", running))
	}
	slices.Sort(lines)
	return lines
}
