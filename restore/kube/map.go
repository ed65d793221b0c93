package kube

import (
	"strings"
	"time"
)

// A Map is a decoded object or a part of it. Paths are field names, separated by dots.
type Map map[string]any

// Get returns the value at path, or nil.
func (m Map) Get(path string) any {
	var value any = map[string]any(m)
	for name := range strings.SplitSeq(path, ".") {
		parent, _ := value.(map[string]any)
		value = parent[name]
	}
	return value
}

// Text returns the string at path.
func (m Map) Text(path string) string {
	s, _ := m.Get(path).(string)
	return s
}

// Entry returns a label or annotation, whose key can contain dots.
func (m Map) Entry(path, key string) string {
	entries, _ := m.Get(path).(map[string]any)
	s, _ := entries[key].(string)
	return s
}

// Bool reports whether the value at path is true.
func (m Map) Bool(path string) bool {
	b, _ := m.Get(path).(bool)
	return b
}

// Int returns the integer at path.
func (m Map) Int(path string) int64 {
	n, _ := m.Get(path).(int64)
	return n
}

// Time returns the time at path.
func (m Map) Time(path string) time.Time {
	t, _ := time.Parse(time.RFC3339, m.Text(path))
	return t
}

// Items returns the objects in the lists at paths.
func (m Map) Items(paths ...string) []Map {
	var items []Map
	for _, path := range paths {
		list, _ := m.Get(path).([]any)
		for _, value := range list {
			if item, ok := value.(map[string]any); ok {
				items = append(items, item)
			}
		}
	}
	return items
}

// Texts returns the strings in the list at path.
func (m Map) Texts(path string) []string {
	var texts []string
	list, _ := m.Get(path).([]any)
	for _, value := range list {
		if s, ok := value.(string); ok {
			texts = append(texts, s)
		}
	}
	return texts
}

// Controller returns the owner reference of the object's controller, or nil.
func (m Map) Controller() Map {
	for _, owner := range m.Items("metadata.ownerReferences") {
		if owner.Bool("controller") {
			return owner
		}
	}
	return nil
}

// A Condition is an entry of status.conditions. Status is empty if the object has no such entry.
type Condition struct{ Type, Status, Reason, Message string }

// Condition returns the object's condition of a type.
func (m Map) Condition(name string) Condition {
	for _, c := range m.Items("status.conditions") {
		if c.Text("type") == name {
			return Condition{name, c.Text("status"), c.Text("reason"), c.Text("message")}
		}
	}
	return Condition{Type: name}
}

// True reports whether the condition holds.
func (c Condition) True() bool { return c.Status == "True" }

// String returns the condition as a line of evidence.
func (c Condition) String() string {
	if c.Status == "" {
		return "no " + c.Type + " condition"
	}
	s := c.Type + "=" + c.Status
	if c.Reason != "" {
		s += " (" + c.Reason + ")"
	}
	if c.Message != "" {
		s += ": " + c.Message
	}
	return s
}
