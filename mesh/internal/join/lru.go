package join

import "container/list"

// lru is a map that holds at most limit keys: a new key replaces the least recently
// used one. The zero value is not usable.
type lru[K comparable, V any] struct {
	limit int
	order *list.List // holds lruEntry values, most recently used first
	items map[K]*list.Element
}

type lruEntry[K comparable, V any] struct {
	key   K
	value *V
}

func newLRU[K comparable, V any](limit int) *lru[K, V] {
	return &lru[K, V]{limit: limit, order: list.New(), items: make(map[K]*list.Element)}
}

// use returns the value of key and marks it as used. If the key is new, its value is
// zero and known is false.
func (r *lru[K, V]) use(key K) (value *V, known bool) {
	if e, ok := r.items[key]; ok {
		r.order.MoveToFront(e)
		return e.Value.(lruEntry[K, V]).value, true
	}
	if r.order.Len() >= r.limit {
		oldest := r.order.Back()
		delete(r.items, oldest.Value.(lruEntry[K, V]).key)
		r.order.Remove(oldest)
	}
	value = new(V)
	r.items[key] = r.order.PushFront(lruEntry[K, V]{key, value})
	return value, false
}

// each calls f for every entry, starting with the most recently used.
func (r *lru[K, V]) each(f func(K, *V)) {
	for e := r.order.Front(); e != nil; e = e.Next() {
		entry := e.Value.(lruEntry[K, V])
		f(entry.key, entry.value)
	}
}

// has reports whether key is present, and marks it as used.
func (r *lru[K, V]) has(key K) bool {
	e, ok := r.items[key]
	if ok {
		r.order.MoveToFront(e)
	}
	return ok
}
