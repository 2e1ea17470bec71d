import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Rights } from "./api";

export interface App {
  rights: Rights;
  /** tell shows a brief notification. A failure stays until the user closes it. */
  tell: (text: string, failed?: boolean) => void;
}

export const AppContext = createContext<App | undefined>(undefined);

export function useApp(): App {
  const app = useContext(AppContext);
  if (!app) throw new Error("useApp outside of the app");
  return app;
}
