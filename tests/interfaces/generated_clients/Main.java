import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.api.NotificationsApi;
import org.openapitools.client.api.NotificationsApi.*;
import org.openapitools.client.model.*;

/** Uses a generated client, and prints what the test compares. */
public class Main {
    static NewNotification sms(String id, String recipient) {
        return new NewNotification().channel(Channel.SMS).recipient(recipient).id(id).body("Hello")
            .labels(Map.of("by", "java"));
    }

    static APIListNotificationsRequest.Builder list() {
        return APIListNotificationsRequest.newBuilder().state(List.of(State.DELIVERED, State.FAILED))
            .channel(Channel.SMS).label(List.of("by=java"));
    }

    public static void main(String[] arguments) throws Exception {
        var client = new ApiClient();
        client.updateBaseUri(System.getenv("URL"));
        client.setRequestInterceptor(request -> request.header("Authorization", "Bearer " + System.getenv("KEY")));
        var api = new NotificationsApi(client);

        var send = APISendNotificationRequest.newBuilder().newNotification(sms("java-1", "+491701234567"));
        System.out.println(api.sendNotification(send.build()).getId());

        var batch = new NewBatch().notifications(List.of(sms("java-2", "+491701234567"), sms("java-3", "nobody")));
        var answer = api.sendBatch(APISendBatchRequest.newBuilder().newBatch(batch).build());
        System.out.println(answer.getAccepted() + " " + answer.getRefused());

        var hourAgo = OffsetDateTime.now(ZoneOffset.ofHours(1)).minusHours(1);
        while (api.listNotifications(list().since(hourAgo).build()).getNotifications().size() < 2) {
            Thread.sleep(200);
        }
        System.out.println(api.listNotifications(list().until(hourAgo).build()).getNotifications().size());

        var status = APIGetNotificationRequest.newBuilder().id("java-1").build();
        System.out.println(api.getNotification(status).getState());

        System.out.println(client.getObjectMapper().readValue(System.getenv("LATER"), AcceptedNotification.class).getId());
    }
}
