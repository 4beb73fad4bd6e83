package join

import (
	"slices"
	"testing"
)

// A key that is used repeatedly, such as that of a replayed message 1, is never evicted by other keys.
func TestLRU(t *testing.T) {
	const limit = 8
	r := newLRU[int, int](limit)
	if r.has(1) {
		t.Error("an empty cache has key 1")
	}

	v, known := r.use(-1)
	*v = 7
	if known {
		t.Error("use reported a new key as known")
	}

	for i := range 100 {
		r.use(i)
		if i%(limit-1) == 0 && !r.has(-1) {
			t.Fatalf("forgot a key in use after %d others", i)
		}
		if len(r.items) > limit || r.order.Len() != len(r.items) {
			t.Fatalf("the map has %d items and the list has %d, want the same number and at most %d", len(r.items), r.order.Len(), limit)
		}
	}

	if v, known := r.use(-1); !known || *v != 7 {
		t.Errorf("use(-1) = %d, %v; want 7, true", *v, known)
	}
	if r.has(50) {
		t.Error("key 50 was not evicted")
	}

	var order []int
	r.each(func(k int, _ *int) { order = append(order, k) })
	if want := []int{-1, 99, 98, 97, 96, 95, 94, 93}; !slices.Equal(order, want) {
		t.Errorf("order %v, want %v", order, want)
	}
}
