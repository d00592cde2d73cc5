package api

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// RouteVerdict says whether a service works since a change, by the rules for the services of a deploy.
var RouteVerdict = define(Route{
	Method: http.MethodGet, Path: "/meshswarm/services/{id}/verdict", ServedBy: ByLeader,
	Viewer:   &ViewerRule{Params: verdictParams, Fields: allowlist.Verdict},
	Deployer: DeployerRule{Gets: OwnObjects, Params: verdictParams},
})

// The parameters of RouteVerdict are the fields of an AwaitedChange.
const (
	ParamChange      = "change"
	ParamChangedAt   = "since"
	ParamSpecVersion = "version"
	ParamReplicas    = "replicas"

	verdictParams = ParamChange + " " + ParamChangedAt + " " + ParamSpecVersion + " " + ParamReplicas
)

// ChangeKind says what has happened to a service. Without one, the service is judged as it is.
type ChangeKind string

// The kinds of changes. A creation counts as an update.
const (
	AfterUpdate    ChangeKind = "update"
	AfterRollback  ChangeKind = "rollback"
	AfterScale     ChangeKind = "scale"
	AfterRebalance ChangeKind = "rebalance"
	AfterStart     ChangeKind = "start"
)

// AwaitedChange is the change of a service that a Verdict is about.
type AwaitedChange struct {
	Kind ChangeKind
	// Since is that of the first verdict. It is zero in the first request, which is about the latest change.
	Since time.Time
	// SpecVersion is that of the first verdict, and Replicas the number that the caller has set. If the service no
	// longer has them, the change is superseded. Both are optional.
	SpecVersion uint64
	Replicas    *uint64
}

// Verdict is the state of a service since a change. The change is under way until it is Ready or has a Failure.
type Verdict struct {
	ServiceID string `json:"ServiceID"`
	Service   string `json:"Service"`
	// Since is when the change was made, by the leader's clock. SpecVersion grows whenever tasks get another spec.
	Since       time.Time `json:"Since"`
	SpecVersion uint64    `json:"SpecVersion"`

	Ready   bool            `json:"Ready,omitempty"`
	Failure *ServiceFailure `json:"Failure,omitempty"`
	// Warnings are problems of a service that works anyway.
	Warnings []string `json:"Warnings,omitempty"`
	// Text sums the progress up in one line.
	Text string `json:"Text,omitempty"`

	// StackState is the value of state.LabelStackState.
	StackState string `json:"StackState,omitempty"`
	// PerNode is set for global services and jobs, and Scheduled for cron jobs.
	PerNode   bool `json:"PerNode,omitempty"`
	Job       bool `json:"Job,omitempty"`
	Scheduled bool `json:"Scheduled,omitempty"`
	// Hook says why an update waits for its pre_start hook, and Rollback why it is being rolled back.
	Hook     string `json:"Hook,omitempty"`
	Rollback string `json:"Rollback,omitempty"`

	// Running counts the tasks that run or have completed, out of Wanted. Completed counts only the latter.
	Running   int `json:"Running"`
	Completed int `json:"Completed,omitempty"`
	Wanted    int `json:"Wanted"`
	// Concurrent is how many tasks of a replicated job may run at once.
	Concurrent int `json:"Concurrent,omitempty"`
	// Monitor is for how much longer the tasks have to keep running.
	Monitor time.Duration `json:"Monitor,omitempty"`
	// Tasks has the current task of each slot or node, in their order.
	Tasks []TaskProgress `json:"Tasks,omitempty"`

	Reasons reason.Table `json:"Reasons,omitempty"`
}

// ServiceFailure is why a change has not succeeded.
type ServiceFailure struct {
	Kind    FailureKind `json:"Kind,omitempty"`
	Message string      `json:"Message"`
	// Task is the ID of the task at fault, if any. Cause says how it has ended, unless Message does.
	Task  string `json:"Task,omitempty"`
	Cause string `json:"Cause,omitempty"`
}

// FailureKind says in which state a failure has left a service. It is empty if the message has the remedy.
type FailureKind string

// The kinds of failures.
const (
	// HookFailed, UpdatePaused, RolledBack and RollbackPaused are the ends of an update that has failed.
	HookFailed     FailureKind = "hook-failed"
	UpdatePaused   FailureKind = "update-paused"
	RolledBack     FailureKind = "rolled-back"
	RollbackPaused FailureKind = "rollback-paused"
	// TasksFail is for tasks that keep failing outside an update, and FailedBefore for a task that had failed for good
	// before its stack was started.
	TasksFail    FailureKind = "tasks-fail"
	FailedBefore FailureKind = "failed-before"
	// SiteUnserved is for a running task that does not serve the port of a new or changed site.
	SiteUnserved FailureKind = "site-unserved"
	// Overdue is for tasks that do not come to run in time, and NoNode for a global service without any task.
	Overdue FailureKind = "overdue"
	NoNode  FailureKind = "no-node"
	// Superseded is for a change that another one has replaced.
	Superseded FailureKind = "superseded"
)

// TaskProgress is the state of a task. It has either a slot, or the name of its node.
type TaskProgress struct {
	Slot         int             `json:"Slot,omitempty"`
	Node         string          `json:"Node,omitempty"`
	State        swarm.TaskState `json:"State"`
	DesiredState swarm.TaskState `json:"DesiredState"`
	Message      string          `json:"Message,omitempty"`
	Err          string          `json:"Err,omitempty"`
	Reasons      reason.Table    `json:"Reasons,omitempty"`
}

// Task returns the state in Docker's form.
func (p TaskProgress) Task() swarm.Task {
	return swarm.Task{
		Labels: map[string]string{reason.Label: string(p.Reasons)}, Slot: p.Slot, DesiredState: p.DesiredState,
		Status: swarm.TaskStatus{State: p.State, Message: p.Message, Err: p.Err},
	}
}

// Ended reports whether the task will never run again.
func (p TaskProgress) Ended() bool { return state.Terminal(p.State) }

// Verdict returns the leader's verdict on a service since a change.
func (c Client) Verdict(ctx context.Context, service string, change AwaitedChange) (Verdict, error) {
	query := []string{ParamChange, string(change.Kind)}
	if !change.Since.IsZero() {
		query = append(query, ParamChangedAt, change.Since.UTC().Format(time.RFC3339Nano))
	}
	if change.SpecVersion != 0 {
		query = append(query, ParamSpecVersion, strconv.FormatUint(change.SpecVersion, 10))
	}
	if change.Replicas != nil {
		query = append(query, ParamReplicas, strconv.FormatUint(*change.Replicas, 10))
	}
	return Ask[Verdict](ctx, c, RouteVerdict.For(service, query...))
}
