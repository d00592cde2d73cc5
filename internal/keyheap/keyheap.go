// Package keyheap is a priority queue in which the priority of a key can be changed.
package keyheap

import "container/heap"

// Heap holds keys in the order of their priorities, lowest first. Not safe for concurrent use.
type Heap[K comparable, P any] struct{ items items[K, P] }

// New returns an empty heap whose priorities are ordered by less.
func New[K comparable, P any](less func(a, b P) bool) *Heap[K, P] {
	return &Heap[K, P]{items[K, P]{at: map[K]int{}, less: less}}
}

// Set adds a key, or changes its priority.
func (h *Heap[K, P]) Set(key K, priority P) {
	if i, ok := h.items.at[key]; ok {
		h.items.list[i].priority = priority
		heap.Fix(&h.items, i)
		return
	}
	heap.Push(&h.items, item[K, P]{key, priority})
}

// Lower is like Set, but never raises the priority value of an existing key.
func (h *Heap[K, P]) Lower(key K, priority P) {
	if i, ok := h.items.at[key]; !ok || h.items.less(priority, h.items.list[i].priority) {
		h.Set(key, priority)
	}
}

// Remove removes a key, if it is there.
func (h *Heap[K, P]) Remove(key K) {
	if i, ok := h.items.at[key]; ok {
		heap.Remove(&h.items, i)
	}
}

// Min returns the key with the lowest priority; false if there is none.
func (h *Heap[K, P]) Min() (key K, priority P, ok bool) {
	if len(h.items.list) == 0 {
		return key, priority, false
	}
	return h.items.list[0].key, h.items.list[0].priority, true
}

// Take removes and returns the keys whose priority is at most limit, lowest first.
func (h *Heap[K, P]) Take(limit P) (keys []K) {
	for len(h.items.list) > 0 && !h.items.less(limit, h.items.list[0].priority) {
		keys = append(keys, heap.Pop(&h.items).(K))
	}
	return keys
}

// items is a heap.Interface with the position of each key.
type items[K comparable, P any] struct {
	list []item[K, P]
	at   map[K]int
	less func(a, b P) bool
}

type item[K comparable, P any] struct {
	key      K
	priority P
}

func (s *items[K, P]) Len() int           { return len(s.list) }
func (s *items[K, P]) Less(i, j int) bool { return s.less(s.list[i].priority, s.list[j].priority) }

func (s *items[K, P]) Swap(i, j int) {
	s.list[i], s.list[j] = s.list[j], s.list[i]
	s.at[s.list[i].key], s.at[s.list[j].key] = i, j
}

func (s *items[K, P]) Push(x any) {
	added := x.(item[K, P])
	s.at[added.key] = len(s.list)
	s.list = append(s.list, added)
}

func (s *items[K, P]) Pop() any {
	key := s.list[len(s.list)-1].key
	s.list = s.list[:len(s.list)-1]
	delete(s.at, key)
	return key
}
