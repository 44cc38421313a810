// Checks that a history of puts and lookups is linearizable: checker HISTORY.json [PICTURE.html]
//
// It prints Ok, Illegal or Unknown. Unless the history is Ok, it draws the longest valid orders into the picture.
// The model follows docs/reference/keys.md, and shares no code with the broker.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeLimit = 5 * time.Minute

// A refusal has the first of these reasons that applies.
var reasons = []string{"exists", "differs", "not_integer", "insufficient"}

type write struct {
	Key      string  `json:"key"`
	Value    *string `json:"value,omitempty"`
	Delete   bool    `json:"delete,omitempty"`
	Add      *int64  `json:"add,omitempty"`
	IfAbsent bool    `json:"if_absent,omitempty"`
	IfValue  *string `json:"if_value,omitempty"`
}

// A put has writes. A lookup has a key.
type request struct {
	Writes []write `json:"writes,omitempty"`
	Key    string  `json:"key,omitempty"`
}

// A written put has an offset and sums. A refusal has a reason, a key and a value. A lookup has only a value.
type answer struct {
	Offset *int              `json:"offset,omitempty"`
	Sums   map[string]string `json:"sums,omitempty"`
	Reason string            `json:"reason,omitempty"`
	Key    string            `json:"key,omitempty"`
	Value  *string           `json:"value"`
}

type operation struct {
	Client  int     `json:"client"`
	BeginNs int64   `json:"begin_ns"`
	EndNs   int64   `json:"end_ns"`
	Request request `json:"request"`
	Answer  answer  `json:"answer"`
}

// Porcupine keeps earlier states, so no step changes one.
type topic struct {
	values    map[string]string
	endOffset int
}

// Reports whether the key has this value. Nil stands for an absent key.
func (state topic) has(key string, value *string) bool {
	stored, exists := state.values[key]
	if value == nil {
		return !exists
	}
	return exists && stored == *value
}

// Returns the key's next value, or the reason for a refusal. The histories have no sums near 64 bits.
func (state topic) evaluate(change write) (*string, string) {
	stored, exists := state.values[change.Key]
	if change.IfAbsent && exists {
		return nil, "exists"
	}
	if change.IfValue != nil && !state.has(change.Key, change.IfValue) {
		return nil, "differs"
	}
	if change.Add == nil {
		return change.Value, ""
	}

	if !exists {
		stored = "0"
	}
	before, err := strconv.ParseInt(stored, 10, 64)
	if err != nil {
		return nil, "not_integer"
	}
	if before+*change.Add < 0 {
		return nil, "insufficient"
	}
	sum := strconv.FormatInt(before+*change.Add, 10)
	return &sum, ""
}

// Reports whether a put can have this answer, and returns the state after it.
func (state topic) put(writes []write, found answer) (bool, topic) {
	next := topic{maps.Clone(state.values), state.endOffset + len(writes)}
	sums := map[string]string{}
	var refusal answer
	for _, change := range writes {
		value, reason := state.evaluate(change)
		switch {
		case reason != "":
			if refusal.Reason == "" || slices.Index(reasons, reason) < slices.Index(reasons, refusal.Reason) {
				refusal = answer{Reason: reason, Key: change.Key}
			}
		case value == nil:
			delete(next.values, change.Key)
		default:
			next.values[change.Key] = *value
			if change.Add != nil {
				sums[change.Key] = *value
			}
		}
	}

	if refusal.Reason != "" {
		return found.Reason == refusal.Reason && found.Key == refusal.Key && state.has(found.Key, found.Value), state
	}
	return found.Offset != nil && *found.Offset == state.endOffset && maps.Equal(found.Sums, sums), next
}

var model = porcupine.Model{
	Init: func() any { return topic{values: map[string]string{}} },
	Step: func(before, input, output any) (bool, any) {
		state, asked, found := before.(topic), input.(request), output.(answer)
		if asked.Writes == nil {
			return state.has(asked.Key, found.Value), state
		}
		isValid, after := state.put(asked.Writes, found)
		return isValid, after
	},
	Equal: func(first, second any) bool {
		one, other := first.(topic), second.(topic)
		return one.endOffset == other.endOffset && maps.Equal(one.values, other.values)
	},
	DescribeOperation: func(input, output any) string {
		text, _ := json.Marshal([]any{input, output})
		return string(text)
	},
}

func main() {
	text, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var operations []operation
	if err := json.Unmarshal(text, &operations); err != nil {
		log.Fatal(err)
	}

	var history []porcupine.Operation
	for _, it := range operations {
		history = append(history, porcupine.Operation{
			ClientId: it.Client, Input: it.Request, Call: it.BeginNs, Output: it.Answer, Return: it.EndNs,
		})
	}

	result := porcupine.CheckOperationsTimeout(model, history, timeLimit)
	fmt.Println(result)
	if result == porcupine.Ok || len(os.Args) < 3 {
		return
	}

	// The check with details is much slower.
	_, details := porcupine.CheckOperationsVerbose(model, history, timeLimit)
	if err := porcupine.VisualizePath(model, details, os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
