// Uses a generated client, and prints what the test compares.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	notify "github.com/GIT_USER_ID/GIT_REPO_ID"
)

func must[T any](value T, _ any, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func sms(id, recipient string) notify.NewNotification {
	text := notify.NewNewNotification(notify.SMS, recipient)
	text.SetId(id)
	text.SetBody("Hello")
	text.SetLabels(map[string]string{"by": "go"})
	return *text
}

func main() {
	config := notify.NewConfiguration()
	config.Servers = notify.ServerConfigurations{{URL: os.Getenv("URL")}}
	api := notify.NewAPIClient(config).NotificationsAPI
	ctx := context.WithValue(context.Background(), notify.ContextAccessToken, os.Getenv("KEY"))

	fmt.Println(must(api.SendNotification(ctx).NewNotification(sms("go-1", "+491701234567")).Execute()).Id)

	batch := notify.NewNewBatch([]notify.NewNotification{sms("go-2", "+491701234567"), sms("go-3", "nobody")})
	answer := must(api.SendBatch(ctx).NewBatch(*batch).Execute())
	fmt.Println(answer.Accepted, answer.Refused)

	hourAgo := time.Now().Add(-time.Hour).In(time.FixedZone("", 3600))
	list := api.ListNotifications(ctx).State([]notify.State{notify.DELIVERED, notify.FAILED}).
		Channel(notify.SMS).Label([]string{"by=go"})
	for len(must(list.Since(hourAgo).Execute()).Notifications) < 2 {
		time.Sleep(200 * time.Millisecond)
	}
	fmt.Println(len(must(list.Until(hourAgo).Execute()).Notifications))

	fmt.Println(must(api.GetNotification(ctx, "go-1").Execute()).State)

	var later notify.AcceptedNotification
	if err := later.UnmarshalJSON([]byte(os.Getenv("LATER"))); err != nil {
		panic(err)
	}
	fmt.Println(later.Id)
}
