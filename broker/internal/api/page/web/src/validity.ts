import { useLayoutEffect, useRef } from "preact/hooks";

/** useValidity returns a ref for a control. While there is a problem, the control keeps its form from being sent. */
export function useValidity<T extends HTMLInputElement | HTMLSelectElement>(problem: string) {
  const control = useRef<T>(null);
  useLayoutEffect(() => control.current?.setCustomValidity(problem));
  return control;
}
