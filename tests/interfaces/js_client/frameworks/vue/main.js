import { createApp, h, ref } from "vue";

import Bell from "./Bell.vue";

const path = ref("/");
const shown = ref(true);

createApp(() => [
  h("h1", path.value),
  h("button", { onClick: () => (shown.value = !shown.value) }, "Toggle"),
  shown.value && h(Bell, { onNavigate: (link) => (path.value = link) }),
]).mount("main");
