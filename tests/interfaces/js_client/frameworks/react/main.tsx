import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";

import { Bell } from "./Bell";

function Shop() {
  const [path, setPath] = useState("/");
  const [shown, setShown] = useState(true);
  return (
    <>
      <h1>{path}</h1>
      <button onClick={() => setShown(!shown)}>Toggle</button>
      {shown && <Bell navigate={setPath} />}
    </>
  );
}

createRoot(document.querySelector("main")!).render(<StrictMode><Shop /></StrictMode>);
