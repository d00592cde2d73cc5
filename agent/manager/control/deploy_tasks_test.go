package control

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file has the behavior of a world's tasks.

// noAnswer begins the message of a task that fails its probe.
const noAnswer = "does not answer its site: "

// otherPort is the message of a running task whose site has port 8080.
var otherPort = reason.Public("does not listen on port 8080, but on 80").
	With(reason.Reason{Code: reason.OtherPort, Port: 8080})

// ranOnce is the message of a task that has finished its service's work.
var ranOnce = reason.Public("has run once").As(reason.RanOnce)

// nextStatus returns the status that a task has by now.
func nextStatus(v state.View, t *state.Task) swarm.TaskStatus {
	st, spec := t.Status, v.Revision(t.ServiceID, t.SpecVersion).Spec.ContainerSpec
	_, tag, _ := strings.Cut(spec.Image, ":")
	behaviour, detail, _ := strings.Cut(tag, "-")
	if slices.Contains(spec.Env, "V=fail-500") {
		behaviour = "error"
	}
	if slices.Contains(spec.Env, "V=other-port") {
		behaviour = "elsewhere"
	}
	end := func(after time.Duration, code int) {
		if time.Since(t.RunningAt) >= after {
			st.State, st.ContainerStatus = swarm.TaskStateComplete, &swarm.ContainerStatus{ExitCode: code}
			if code != 0 {
				st.State, st.Err = swarm.TaskStateFailed, fmt.Sprintf("task: non-zero exit (%d)", code)
			}
		}
	}
	observed := state.Observed{NoVolumes: len(spec.Mounts) == 0}
	switch {
	case state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateComplete):
		st.State, st.Message = swarm.TaskStateShutdown, ""
	case st.State == swarm.TaskStateAssigned && behaviour == "missing":
		st.State, st.Err = swarm.TaskStateRejected, "no such image"
	case st.State == swarm.TaskStateAssigned:
		st.State, st.PortStatus = swarm.TaskStateReady, observed.PortStatus()
	case t.DesiredState == swarm.TaskStateReady:
	case st.State == swarm.TaskStateReady:
		st.State, st.ContainerStatus = swarm.TaskStateStarting, &swarm.ContainerStatus{ContainerID: t.ID}
	case st.State == swarm.TaskStateStarting && !t.Hook && behaviour == "slow" && time.Since(t.AppliedAt) < time.Minute:
	case st.State == swarm.TaskStateStarting && behaviour == "quits":
		end(0, 0)
	case st.State == swarm.TaskStateStarting && behaviour == "aborts":
		end(0, 1)
	case st.State == swarm.TaskStateStarting && behaviour == "elsewhere":
		if time.Since(t.AppliedAt) > 3*time.Second { // an application needs a moment to listen
			st.Message = otherPort.String()
		}
	case st.State == swarm.TaskStateStarting && behaviour == "deaf" && t.Readiness != nil:
		st.Message = "does not listen on port 80, nor on any other"
	case st.State == swarm.TaskStateStarting && probeFailure(v, t, behaviour) != "":
		failure := probeFailure(v, t, behaviour)
		observed.Probes = []state.ProbeResult{{Route: t.Readiness.Probe[0], Port: 80, Failure: failure}}
		st.Message, st.PortStatus = noAnswer+failure, observed.PortStatus()
	case st.State == swarm.TaskStateStarting && behaviour == "deaf":
		st.State, st.Message = swarm.TaskStateRunning, "does not listen on port 80, nor on any other"
	case st.State == swarm.TaskStateStarting:
		observed.Listens = []uint16{80}
		st.State, st.Message, st.PortStatus = swarm.TaskStateRunning, "", observed.PortStatus()
		if behaviour == "proxied" {
			st.Message, st.PortStatus = "", state.Observed{Listens: []uint16{8080}}.PortStatus()
		} else if strings.HasSuffix(v.Service(t.ServiceID).Spec.Labels[state.LabelWeb], ":8080") {
			st.Message = otherPort.String()
		}
	case t.Hook:
		seconds, _ := strconv.Atoi(spec.Args[0])
		code, _ := strconv.Atoi(spec.Args[1])
		end(time.Duration(seconds)*time.Second, code)
	case behaviour == "crash":
		end(time.Second, 1)
	case behaviour == "late":
		end(8*time.Second, 1)
	case behaviour == "done":
		end(time.Second, 0)
	case behaviour == "once":
		end(time.Second, 0)
		if st.State == swarm.TaskStateComplete && !t.Served {
			st.Message = ranOnce.String()
		}
	case behaviour == "rounds":
		seconds, _ := strconv.Atoi(detail)
		end(time.Duration(max(seconds, 15))*time.Second, 0)
	case behaviour == "mixed" && t.Crashes == 3:
		end(7*time.Second, 1)
	case behaviour == "mixed":
		end(7*time.Second, 0)
	case behaviour == "needs":
		if seconds, _ := strconv.Atoi(detail); !hadRun(v, "db", time.Duration(seconds)*time.Second, t.RunningAt) {
			end(time.Second, 1)
		}
	}
	return st
}

// hadRun reports whether all tasks of a service that had been created by a time had then been running for long enough.
func hadRun(v state.View, service string, long time.Duration, at time.Time) bool {
	return !slices.ContainsFunc(v.TasksByService(v.ServiceByName(service).ID), func(t *state.Task) bool {
		isEarly := t.RunningAt.IsZero() || at.Sub(t.RunningAt) < long
		return t.ShouldRun() && t.CreatedAt.Before(at) && isEarly
	})
}

// probeFailure returns how a task fails the probe that it has to pass, or "".
func probeFailure(v state.View, t *state.Task, behaviour string) string {
	if t.Readiness == nil || t.Readiness.Probe == nil {
		return ""
	}
	if behaviour == "warming" {
		isDone := func(t *state.Task) bool { return t.Status.State == swarm.TaskStateComplete }
		if !slices.ContainsFunc(v.TasksByService(v.ServiceByName("migrate").ID), isDone) {
			return "500"
		}
	}
	return map[string]string{"error": "500", "busy": "503"}[behaviour]
}
