package diff

import "slices"

// identifiers are fields that can identify the items of a list, the best first.
var identifiers = [...]string{"name", "mountPath", "containerPort", "port", "ip", "manager", "type", "key"}

// compareLists reports the differences item by item. It returns false for lists that are clearer as a whole.
func (w *walker) compareLists(a, b []any) bool {
	if slices.ContainsFunc(a, isNoMap) || slices.ContainsFunc(b, isNoMap) {
		return w.isSet() && slices.Equal(sortedTexts(a), sortedTexts(b))
	}
	for _, by := range identifiers {
		if inA, inB := indexItems(a, by), indexItems(b, by); inA != nil && inB != nil {
			w.compareNamed(by, a, b, inA, inB)
			return true
		}
	}
	// Without the common end, one inserted item does not make all later ones differ.
	for len(a) > 0 && len(b) > 0 && equal(a[len(a)-1], b[len(b)-1]) {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	for i := range max(len(a), len(b)) {
		var x, y, item any
		if i < len(a) {
			x, item = a[i], a[i]
		}
		if i < len(b) {
			y, item = b[i], b[i]
		}
		w.descend(step{inList: true, index: i, item: item}, x, y)
	}
	return true
}

// compareNamed matches items by a field. Their order counts too: that of init containers or routes matters.
func (w *walker) compareNamed(by string, a, b []any, inA, inB map[any]int) {
	var orderA, orderB []any
	for i, item := range a {
		if _, kept := inB[fieldOf(item, by)]; kept {
			orderA = append(orderA, fieldOf(item, by))
		} else {
			w.descend(step{inList: true, index: i, item: item, by: by}, item, nil)
		}
	}
	for i, item := range b {
		var old any
		if j, kept := inA[fieldOf(item, by)]; kept {
			old, orderB = a[j], append(orderB, fieldOf(item, by))
		}
		w.descend(step{inList: true, index: i, item: item, by: by}, old, item)
	}
	if !w.isSet() {
		w.descend(step{inList: true, index: everyItem, by: by}, orderA, orderB)
	}
}

// indexItems returns the positions of items by the value of a field; nil unless it identifies each of them.
func indexItems(list []any, by string) map[any]int {
	index := map[any]int{}
	for i, item := range list {
		switch id := fieldOf(item, by).(type) {
		case string, int64:
			index[id] = i
		}
		if len(index) <= i {
			return nil
		}
	}
	return index
}

func fieldOf(item any, name string) any {
	m, _ := item.(map[string]any)
	return m[name]
}

func isNoMap(v any) bool {
	_, ok := v.(map[string]any)
	return !ok
}

func sortedTexts(list []any) []string {
	texts := make([]string, len(list))
	for i, v := range list {
		texts[i] = valueText(v)
	}
	slices.Sort(texts)
	return texts
}
