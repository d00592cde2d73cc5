package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// model is a store of tasks as a map.
type model map[string]*Task

// expected returns the results of a view's queries according to the model: IDs in order.
func (m model) expected() map[string][]string {
	out := map[string][]string{}
	tasks := slices.SortedFunc(maps.Values(m), compareIDs)
	for _, t := range tasks {
		out["all"] = append(out["all"], fmt.Sprint(t.ID, t.Modified))
		out["node "+t.NodeID] = append(out["node "+t.NodeID], fmt.Sprint(t.ID, t.Modified))
		if strings.HasPrefix(t.ID, "t1") {
			out["prefix"] = append(out["prefix"], fmt.Sprint(t.ID, t.Modified))
		}
	}
	slices.SortStableFunc(tasks, compareSlots)
	for _, t := range tasks {
		out["service "+t.ServiceID] = append(out["service "+t.ServiceID], fmt.Sprint(t.ID, t.Modified))
	}
	return out
}

const modelled = 4 // nodes, services and slots of the model

func pictureOf(v View) map[string][]string {
	out := map[string][]string{}
	note := func(key string, tasks []*Task) {
		for _, t := range tasks {
			out[key] = append(out[key], fmt.Sprint(t.ID, t.Modified))
		}
	}
	note("all", v.Tasks())
	for _, o := range v.ByIDPrefix(KindTask, "t1", 0) {
		note("prefix", []*Task{o.(*Task)})
	}
	for i := range modelled {
		id := fmt.Sprint(i)
		note("node "+id, v.TasksByNode(id))
		note("service "+id, v.TasksByService(id))
	}
	return out
}

// TestViewsStay compares the store with a plain map, with enough tasks for trees of several levels. It also compares
// every view with its content at the time when it was taken: no later batch, accepted or refused, may change a view.
func TestViewsStay(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s, m := New(), model{}
		ids := rapid.SampledFrom([]int{5, 300, 6000}).Draw(rt, "ids")
		type held struct {
			view View
			want map[string][]string
		}
		var old []held
		for range rapid.IntRange(1, 12).Draw(rt, "batches") {
			next := maps.Clone(m)
			index := s.Index() + 1
			var ops []Op
			from, step := rapid.IntRange(0, ids-1).Draw(rt, "from"), rapid.IntRange(1, 7).Draw(rt, "step")
			remove := rapid.IntRange(0, 3).Draw(rt, "remove") == 0
			for i := range rapid.IntRange(0, min(ids, 2000)).Draw(rt, "ops") {
				n := (from + i*step) % ids
				x := &Task{
					ID:        fmt.Sprint("t", n),
					NodeID:    fmt.Sprint((n + int(index)) % modelled),
					ServiceID: fmt.Sprint(n % modelled),
					Slot:      n / 7 % modelled,
				}
				was := next[x.ID]
				op := Op{Action: Create, Object: x}
				switch {
				case was != nil && remove:
					op = Op{Action: Delete, Object: was}
					delete(next, x.ID)
				case was != nil:
					op.Action, op.Expected = Update, was.Modified
				}
				if op.Action != Delete {
					c := x.Clone()
					c.Modified = index
					next[x.ID] = c
				}
				ops = append(ops, op)
			}
			refused := rapid.Bool().Draw(rt, "refused")
			if refused {
				ops = append(ops, Op{Action: Delete, Object: &Task{ID: "nobody"}})
			}
			if err := apply(t, s, ops...); (err != nil) != refused {
				rt.Fatal(err)
			}
			if !refused {
				m = next
			}
			old = append(old, held{s.View(), m.expected()})
		}
		for i, h := range old {
			if d := cmp.Diff(h.want, pictureOf(h.view)); d != "" {
				rt.Fatalf("view %d of %d: %s", i, len(old), d)
			}
		}
	})
}

// TestReadersBesideApply is for the race detector: views are read while their trees are copied and changed.
func TestReadersBesideApply(t *testing.T) {
	s := New()
	var ops []Op
	for i := range 2000 {
		ops = append(ops, create(&Task{ID: fmt.Sprint("t", i), ServiceID: "0", NodeID: "0"}))
	}
	mustApply(t, s, ops...)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				v := s.View()
				n := len(v.TasksByService("0"))
				m := len(v.TasksByNode("0")) + len(v.TasksByNode("1"))
				if n != m || n != len(v.Tasks()) {
					t.Errorf("%d tasks of the service, %d of nodes", n, m)
					return
				}
			}
		})
	}
	for i := range 300 {
		x := s.View().Task(fmt.Sprint("t", i*6)).Clone()
		x.NodeID = "1"
		mustApply(t, s, update(x, x.Modified), create(&Task{ID: fmt.Sprint("more", i), ServiceID: "0", NodeID: "1"}))
	}
	close(done)
	readers.Wait()
}
