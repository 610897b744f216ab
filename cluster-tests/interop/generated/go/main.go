// Calls a node through the generated Go client. The arguments are the node's URL and an API token.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"strings"

	"roomcast"
)

const above32Bits = int64(1) << 40

func must[T any](value T, _ any, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func expect(holds bool, what string, got any) {
	if !holds {
		log.Panicf("expected %s, got %+v", what, got)
	}
}

// Returns the body of an error response.
func rejection(_ any, _ any, err error) roomcast.RefusedError {
	var failure *roomcast.GenericOpenAPIError
	expect(errors.As(err, &failure), "an error response", err)
	return failure.Model().(roomcast.Refused).Error
}

func main() {
	config := roomcast.NewConfiguration()
	config.Servers = roomcast.ServerConfigurations{{URL: os.Args[1]}}
	api := roomcast.NewAPIClient(config).DefaultAPI
	ctx := context.WithValue(context.Background(), roomcast.ContextAccessToken, os.Args[2])
	chat, lobby := roomcast.PtrString("/chat"), []string{"lobby"}

	line := roomcast.Publish{Namespace: chat, Rooms: lobby, Event: "line", Args: []any{"hello"}}
	line.SetSender(roomcast.OnBehalfOf{Identity: "bob"})
	line.SetKey("k")
	published := must(api.Publish(ctx).Publish(line).Execute())

	reused := line
	reused.Event = "other"
	batch := roomcast.PublishBatch{Publishes: []roomcast.Publish{line, reused}}
	outcomes := must(api.PublishBatch(ctx).PublishBatch(batch).Execute()).Outcomes
	expect(outcomes[0].Published.Duplicate, "a duplicate", outcomes)
	expect(outcomes[1].Refused.Error.Code == "key_reused", "key_reused", outcomes)

	events := must(api.History(ctx).Namespace(*chat).Room("lobby").Last(5).Execute()).Events
	expect(len(events) == 1 && events[0].Args[0] == "hello", "the event", events)
	expect(events[0].At > above32Bits, "a time in milliseconds", events)
	stored := must(api.GetEvent(ctx).Namespace(*chat).Offset(published.GetOffset()).Execute())
	expect(stored.Sender.Get().GetIdentity() == "bob", "the sender", stored)

	members := must(api.Members(ctx).Namespace(*chat).Room("lobby").Away(true).Execute()).Members
	expect(members[0].GetIdentity() == "ann" && members[0].Since > above32Bits, "ann", members)

	question := roomcast.EmitWithAck{Namespace: chat, Rooms: lobby, Event: "echo", Args: []any{"hi"}}
	answers := must(api.EmitWithAck(ctx).EmitWithAck(question).Execute()).Answers
	expect(len(answers) == 1 && answers[0].Args[0] == "hi", "an acknowledgement", answers)

	status := must(api.Status(ctx).Node(1).Execute())
	expect(status.NodeId == 1 && status.GetFeatureLevel() > 0, "all fields of node 1", status)
	must(api.Problems(ctx).Execute())
	must(api.Namespaces(ctx).Execute())

	unknown := rejection(api.Status(ctx).Node(above32Bits).Execute())
	expect(strings.Contains(unknown.Message, "1099511627776"), "the node's ID", unknown)
	anonymous := rejection(api.Publish(context.Background()).Publish(line).Execute())
	expect(anonymous.Code == "unauthenticated", "unauthenticated", anonymous)

	err := json.Unmarshal([]byte(`{"ok":true,"later":1}`), &roomcast.Done{})
	expect(err == nil, "that a later release can add fields", err)
}
