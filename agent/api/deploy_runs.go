package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"strconv"

	"github.com/meshswarm/meshswarm/state"
)

// The parameters of RouteDeployProgress: the deploy, the index of the first message, and whether to describe services.
const (
	ParamNumber   = "number"
	ParamFrom     = "from"
	ParamServices = "services"
)

// SeenHeader has the Digest of the progress that the caller of RouteDeployProgress knows. The leader then delays its
// response for a moment, or until there is news.
const SeenHeader = "X-Meshswarm-Seen"

// MaxDeployRequest limits a DeployRequest, in bytes of JSON. That is four times the text that Compose files may have.
const MaxDeployRequest = 128 << 20

// MaxNoted limits state.StackRecord.Noted.
const MaxNoted = 500

// DeployRequest is a whole deploy. Its networks, secrets and configs exist already. The fields are those of
// state.Deploy and state.DeployRun; Listed has an element for each of Services, in the same order.
type DeployRequest struct {
	Services []state.DeployedService `json:"Services"`
	Listed   []state.ListedService   `json:"Listed"`
	Origin   string                  `json:"Origin,omitempty"`
	Restores int                     `json:"Restores,omitempty"`
	Safe     bool                    `json:"Safe,omitempty"`
	Prune    bool                    `json:"Prune,omitempty"`
	Remove   []string                `json:"Remove,omitempty"`
	Unused   []state.DeployStep      `json:"Unused,omitempty"`
	// Record replaces the stack's record, unless it is nil or has older defaults.
	Record *state.StackRecord `json:"Record,omitempty"`
	// Commit is dropped if it is not a Git commit.
	Commit string `json:"Commit,omitempty"`
	// Partial is set if the user has named the services. The others of a stopped stack then stay stopped.
	Partial bool `json:"Partial,omitempty"`
	// ClosesPorts is set if the user accepts LostPorts.
	ClosesPorts bool `json:"ClosesPorts,omitempty"`
	// ShareData is set if the user confirms that the stack may begin to write to the data of other stacks.
	ShareData bool `json:"ShareData,omitempty"`
	// Inactive names the services of the files whose profiles are not enabled.
	Inactive []string `json:"Inactive,omitempty"`
	// Seen is DryRunResponse.Seen of a confirmed plan. The deploy is refused if the stack has changed since.
	Seen string `json:"Seen,omitempty"`
	// Stayed is RollbackPlan.Stayed, for a rollback.
	Stayed []state.StayedService `json:"Stayed,omitempty"`
}

// Deploy returns the request as a deploy in the queue of a stack.
func (r DeployRequest) Deploy(stack string) *state.Deploy {
	return &state.Deploy{
		Stack: stack, Origin: r.Origin, Restores: r.Restores, Safe: r.Safe, Record: r.Record, Services: r.Services,
		Commit: r.Commit,
		Run: &state.DeployRun{
			Phase: state.PhaseQueued, Listed: r.Listed, Prune: r.Prune, Remove: r.Remove, Unused: r.Unused,
			Stayed: r.Stayed,
		},
	}
}

// DeployProgress is the state of a deploy. The fields are those of state.Deploy and state.DeployRun.
type DeployProgress struct {
	// Number is 0 for a deploy that had nothing to do, and so got no entry.
	Number   int                   `json:"Number"`
	Phase    state.DeployPhase     `json:"Phase"`
	Waiting  string                `json:"Waiting,omitempty"`
	Applied  bool                  `json:"Applied,omitempty"`
	Outcome  state.Outcome         `json:"Outcome,omitempty"`
	Error    string                `json:"Error,omitempty"`
	Failure  *state.DeployFailure  `json:"Failure,omitempty"`
	Messages []state.DeployMessage `json:"Messages,omitempty"`
	// Newer is the number of the stack's newest deploy, if that is a later one.
	Newer int `json:"Newer,omitempty"`
	// Undone are the services whose changes have been taken back.
	Undone   []string              `json:"Undone,omitempty"`
	Stayed   []state.StayedService `json:"Stayed,omitempty"`
	Services []ServiceProgress     `json:"Services,omitempty"`
}

// Digest identifies a state of a deploy, apart from its messages.
func (p DeployProgress) Digest() string {
	p.Messages = nil
	text, _ := json.Marshal(p) // plain data
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// ServiceProgress is the state of a service in a deploy.
type ServiceProgress struct {
	Name  string `json:"Name"`
	Ready bool   `json:"Ready,omitempty"`
	// Serves is set if all its tasks run, even if the deploy still watches them.
	Serves bool   `json:"Serves,omitempty"`
	Text   string `json:"Text"`
}

// FailedDeploy is the last deploy of a stack, if it has failed and no service has been changed since.
type FailedDeploy struct {
	Stack  string `json:"Stack"`
	Number int    `json:"Number"`
	// Service is the one that has failed, if any.
	Service string `json:"Service,omitempty"`
	// Undone is set if its changes have been taken back, except those of the services in Stayed.
	Undone bool     `json:"Undone,omitempty"`
	Stayed []string `json:"Stayed,omitempty"`
	// CanRollBack is set if the history has an earlier deploy that worked.
	CanRollBack bool `json:"CanRollBack,omitempty"`
}

// SubmitDeploy hands a deploy to the leader. A request that repeats the stack's unfinished deploy returns that one.
func (c Client) SubmitDeploy(ctx context.Context, stack string, r DeployRequest) (DeployProgress, error) {
	return call[DeployProgress](ctx, c, RouteSubmitDeploy.For(stack), r)
}

// DeployProgress returns the state of a deploy, with its messages from an index on. For the number 0 it only checks
// that the leader carries out deploys.
func (c Client) DeployProgress(ctx context.Context, stack string, number, from int,
	services bool) (DeployProgress, error) {
	query := url.Values{ParamNumber: {strconv.Itoa(number)}, ParamFrom: {strconv.Itoa(from)}}
	if services {
		query.Set(ParamServices, "1")
	}
	return Ask[DeployProgress](ctx, c, RouteDeployProgress.For(stack).withQuery(query))
}

// HavingSeen returns a client whose DeployProgress waits for a state other than p (SeenHeader).
func (c Client) HavingSeen(p DeployProgress) Client { return c.withHeader(SeenHeader, p.Digest()) }
