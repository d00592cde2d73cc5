package sched

import (
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/internal/keyheap"
	"github.com/meshswarm/meshswarm/state/reason"
)

// parts are the types that make the leader's decisions, from the lowest to the highest. Each holds only parts that are
// listed before it (TestPartsDependDownwards).
type parts struct {
	board        *board
	draft        *draft
	order        *startOrder
	stacks       *stackOrder
	assessor     *assessor
	ranker       *ranker
	room         *dataRoom
	explainer    *explainer
	enforcer     *enforcer
	allocator    *allocator
	scheduler    *scheduler
	factory      *taskFactory
	seeder       *seeder
	updater      *updater
	hooks        *hooks
	runs         *runs
	adopter      *adopter
	restarter    *restarter
	scaler       *scaler
	stopper      *stopper
	rebalancer   *rebalancer
	orchestrator *orchestrator
	reaper       *reaper
}

// decide makes one pass, and returns its draft in batches of up to limit changes. The late ones may be proposed only
// after the early ones were accepted.
func (p *parts) decide(at time.Time, limit int) (early, late []batch) {
	p.draft.begin(at)
	p.enforcer.orphan()
	p.enforcer.run()
	p.allocator.endCooldowns()
	p.allocator.networks()
	p.allocator.nodes()
	p.orchestrator.run()
	p.allocator.tasks()
	p.scheduler.run()
	p.reaper.run()
	return p.draft.end(limit)
}

// newParts connects the parts. Those that draft nothing need no cfg.
func newParts(b *board, cfg Config) *parts {
	b.hasSession = cfg.HasSession

	p := &parts{board: b}
	p.draft = &draft{b: b}
	p.order = &startOrder{b: b}
	p.stacks = &stackOrder{b: b}
	p.assessor = &assessor{b: b, order: p.order}
	p.ranker = &ranker{b: b}
	p.room = &dataRoom{b: b, stacks: p.stacks}
	p.explainer = &explainer{b: b, order: p.order, stacks: p.stacks, assessor: p.assessor, ranker: p.ranker}
	p.enforcer = &enforcer{b: b, draft: p.draft, log: cfg.Logger}
	p.allocator = &allocator{
		b: b, draft: p.draft, blocked: map[*serviceInfo]reason.Message{}, awaited: map[*serviceInfo][]netip.Addr{},
	}
	p.scheduler = &scheduler{
		b: b, draft: p.draft, order: p.order, ranker: p.ranker, room: p.room, allocator: p.allocator,
		waits: keyheap.New[string](time.Time.Before),
	}
	p.factory = &taskFactory{b: b, assessor: p.assessor, newID: cfg.NewID}
	p.seeder = &seeder{b: b, draft: p.draft, stacks: p.stacks, assessor: p.assessor, factory: p.factory}
	p.updater = &updater{
		b: b, draft: p.draft, order: p.order, assessor: p.assessor, ranker: p.ranker, allocator: p.allocator,
		factory: p.factory, seeder: p.seeder, stacks: p.stacks, log: cfg.Logger,
		rollouts: map[*serviceInfo]*rollout{},
	}
	p.hooks = &hooks{
		b: b, draft: p.draft, order: p.order, stacks: p.stacks, factory: p.factory, seeder: p.seeder,
		updater: p.updater,
	}
	p.runs = &runs{b: b, draft: p.draft, order: p.order, log: cfg.Logger}
	p.adopter = &adopter{b: b, draft: p.draft, assessor: p.assessor, log: cfg.Logger}
	p.restarter = &restarter{
		b: b, draft: p.draft, order: p.order, assessor: p.assessor, factory: p.factory, seeder: p.seeder,
		updater: p.updater, adopter: p.adopter, stacks: p.stacks,
	}
	p.scaler = &scaler{
		b: b, draft: p.draft, assessor: p.assessor, ranker: p.ranker, factory: p.factory, adopter: p.adopter,
	}
	p.stopper = &stopper{
		b: b, draft: p.draft, order: p.order, stacks: p.stacks, assessor: p.assessor, factory: p.factory,
		updater: p.updater, hooks: p.hooks, runs: p.runs, awaitingTurn: set{},
	}
	p.rebalancer = &rebalancer{
		b: b, draft: p.draft, assessor: p.assessor, allocator: p.allocator, log: cfg.Logger,
		imbalances: map[*serviceInfo]*imbalance{},
	}
	p.orchestrator = &orchestrator{
		b: b, draft: p.draft, assessor: p.assessor, allocator: p.allocator, seeder: p.seeder, updater: p.updater,
		hooks: p.hooks, runs: p.runs, adopter: p.adopter, restarter: p.restarter, scaler: p.scaler,
		stopper: p.stopper, rebalancer: p.rebalancer,
	}
	p.reaper = &reaper{b: b, draft: p.draft, log: cfg.Logger}
	return p
}

// nextWake returns when the next pass is due if nothing changes, or false if none is.
func (p *parts) nextWake() (first time.Time, due bool) {
	consider := func(at time.Time) {
		if !due || at.Before(first) {
			first, due = at, true
		}
	}
	if _, at, ok := p.board.toReconcile.timers.Min(); ok {
		consider(at)
	}
	if _, at, ok := p.scheduler.waits.Min(); ok {
		consider(at)
	}
	for _, at := range []time.Time{p.allocator.cooldownEnd, p.board.sets.plan.Wake} {
		if !at.IsZero() {
			consider(at)
		}
	}
	for _, at := range p.board.toEnforce.orphanAt {
		consider(at)
	}
	for _, at := range p.board.held {
		consider(at)
	}
	return first, due
}
