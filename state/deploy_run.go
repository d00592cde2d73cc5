package state

import (
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// DeployRun is the progress of a deploy that the leader carries out. Each change of services is committed together
// with it, so a new leader continues from here.
type DeployRun struct {
	Phase DeployPhase `json:"Phase"`
	// Listed are the services of the files. The other services of the Deploy are left as they are.
	Listed []ListedService `json:"Listed,omitempty"`
	// Prune removes all services that are not listed. Remove names such services one by one.
	Prune  bool     `json:"Prune,omitempty"`
	Remove []string `json:"Remove,omitempty"`
	// Unused are the steps that remove the secrets and configs which the stack no longer needs.
	Unused []DeployStep `json:"Unused,omitempty"`
	// Scope is set if a deployer has submitted the deploy, and limits each of its steps.
	Scope *Scope `json:"Scope,omitempty"`

	// Steps are planned when the deploy leaves the queue. Next is the index of the first that is not done.
	Steps []DeployStep `json:"Steps,omitempty"`
	Next  int          `json:"Next,omitempty"`
	// Began is when the deploy left the queue, and Moved when it last changed its step or its phase.
	Began time.Time `json:"Began,omitzero"`
	Moved time.Time `json:"Moved,omitzero"`
	// Waiting says what the deploy waits for. It is empty while the deploy can go on.
	Waiting string `json:"Waiting,omitempty"`
	// Changes has an entry for each service that this deploy has changed. It includes the changes of unfinished deploys
	// that this one has superseded.
	Changes []ServiceChange `json:"Changes,omitempty"`
	// Previous is the Number of the deploy that was current before the Changes; 0 if there was none.
	Previous int `json:"Previous,omitempty"`
	// Messages are for whoever watches the deploy.
	Messages []DeployMessage `json:"Messages,omitempty"`

	Failure *DeployFailure `json:"Failure,omitempty"`
	// Undone is set once the Changes have been taken back, except those of the services in Stayed.
	Undone bool `json:"Undone,omitempty"`
	// Stayed lists the services that differ from the current deploy: this one, or Previous if this one is Undone.
	// For a rollback, it also has those that differ from the deploy which it restores.
	Stayed []StayedService `json:"Stayed,omitempty"`
	// Protected names the services that an undo has restored together with a protection from the failed deploy.
	Protected []string `json:"Protected,omitempty"`
}

// DeployPhase is how far a DeployRun is.
type DeployPhase string

// The phases of a DeployRun, in order. Only a failed deploy has PhaseUndoing and PhaseSettling.
const (
	PhaseQueued   DeployPhase = "queued"
	PhaseRunning  DeployPhase = "running"
	PhaseUndoing  DeployPhase = "undoing"
	PhaseSettling DeployPhase = "settling" // the restored specs are getting their tasks
	PhaseEnded    DeployPhase = "ended"
)

// ListedService has what a deploy needs to know of a service beside its spec.
type ListedService struct {
	Name  string      `json:"Name"`
	After []Condition `json:"After,omitempty"`
	// Built is set if its image is built from the project's own code.
	Built bool `json:"Built,omitempty"`
	// Code has the targets at which it mounts the whole project, or a build's context.
	Code []string `json:"Code,omitempty"`
	// OwnVolumes has the VOLUMEs of the project's Dockerfile, as opposed to those of its base.
	OwnVolumes []string `json:"OwnVolumes,omitempty"`
	// Login is as secret as Service.RegistryAuth. It is deleted when the deploy ends.
	Login string `json:"Login,omitempty"`
}

// Condition is something that a deploy waits for.
type Condition struct {
	Service string `json:"Service"`
	// Is is one of Compose's conditions of depends_on, or one of the deploy's own.
	Is string `json:"Is"`
	// Optional lets the deploy go on if the service fails.
	Optional bool `json:"Optional,omitempty"`
}

// DeployStep is one step of a DeployRun. It is made when all its conditions are met.
type DeployStep struct {
	Do   string `json:"Do"`
	Kind string `json:"Kind,omitempty"`
	Name string `json:"Name,omitempty"`
	// ID is the ID of a secret or config. Version is the version that a service had when the step was planned.
	ID      string      `json:"ID,omitempty"`
	Version uint64      `json:"Version,omitempty"`
	After   []Condition `json:"After,omitempty"`
	// Delay is the least time since the step before.
	Delay time.Duration `json:"Delay,omitempty"`
	// Sites replaces the service's LabelWeb while routes move between services.
	Sites *string `json:"Sites,omitempty"`
	// Restart replaces the service's tasks, even if its spec stays the same.
	Restart bool `json:"Restart,omitempty"`
	// Why explains the step in a plan.
	Why string `json:"Why,omitempty"`
}

// ServiceChange records that a deploy has created, updated or removed a service.
type ServiceChange struct {
	Name string `json:"Name"`
	// Deploy is the Number of the deploy that made the last change. First and At are the times of the first and the
	// last change.
	Deploy int       `json:"Deploy"`
	First  time.Time `json:"First"`
	At     time.Time `json:"At"`
	// Created and Removed say whether the service was missing before the first change, and after the last.
	Created bool `json:"Created,omitempty"`
	Removed bool `json:"Removed,omitempty"`
	// Before is the spec that ran before the first change, with its login. Both are deleted when the deploy ends.
	Before      *swarm.ServiceSpec `json:"Before,omitempty"`
	BeforeLogin string             `json:"BeforeLogin,omitempty"`
	// BeforeDeploy is Service.Deploy before the first change. An undo restores it with the spec.
	BeforeDeploy int `json:"BeforeDeploy,omitempty"`
	// Ran is set if a task had been running for some time before the first change.
	Ran bool `json:"Ran,omitempty"`
	// Restored is set when the change has been undone.
	Restored bool `json:"Restored,omitempty"`
}

// DeployMessage is a line of a deploy's output.
type DeployMessage struct {
	Text string `json:"Text"`
	// Note is set for notes and warnings, Progress for what --quiet leaves out.
	Note     bool `json:"Note,omitempty"`
	Progress bool `json:"Progress,omitempty"`
}

// DeployFailure has the details of a failed deploy. Deploy.Error is the summary.
type DeployFailure struct {
	Service string `json:"Service,omitempty"`
	// Task is the ID of the task that has failed, if one has, and Log its last lines.
	Task string   `json:"Task,omitempty"`
	Log  []string `json:"Log,omitempty"`
	// Cause is what became of that task, unless the summary says so.
	Cause string `json:"Cause,omitempty"`
	// Left are the steps that were not made.
	Left []string `json:"Left,omitempty"`
	// NotUndone says why nothing is undone.
	NotUndone string `json:"NotUndone,omitempty"`
}

// StayedService is a service that a deploy has left different, with the reason.
type StayedService struct {
	Name string `json:"Name"`
	Why  string `json:"Why"`
}

// Unfinished reports whether the leader still has to work on a deploy.
func (d *Deploy) Unfinished() bool { return d.Run != nil && d.Run.Phase != PhaseEnded }
