"""Keeps a client logged in. Only a call starts a login, so an idle client sends nothing."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from math import inf
from time import monotonic, sleep

from conclave._identity import Tls
from conclave._limits import LOGIN_AGAIN_PAUSE_S, LOGINS_APART_S
from conclave.errors import ConclaveError, LoginError


class Renewal:
    def __init__(self, login: Callable[[], tuple[Tls, float]], deadline_s: float) -> None:
        self._login = login
        self._deadline_s = deadline_s
        self._lock = threading.Lock()
        self._tls: Tls | None = None
        self._renew_at = self._ends_at = self._began_at = -inf
        # All callers share the login that is under way.
        self._attempt: Future[Tls] | None = None

    def current(self, wait_s: float) -> Tls:
        """Waits for a login only if the certificate has ended."""
        with self._lock:
            now = monotonic()
            if self._tls and now < self._ends_at:
                if now >= self._renew_at:
                    self._renew_at = now + LOGIN_AGAIN_PAUSE_S
                    self._start()
                return self._tls
            attempt = self._start()
        return _result(attempt, wait_s)

    def replace(self, refused: Tls, has_ended: bool, wait_s: float) -> bool:
        with self._lock:
            if self._tls != refused:
                return True
            if has_ended:
                self._ends_at = -inf
            attempt = self._start()
        _result(attempt, wait_s)
        return True

    def _start(self) -> Future[Tls]:
        now = monotonic()
        # The program's own function for tokens may hang. Later calls must still try again.
        is_overdue = now > self._began_at + self._deadline_s + LOGINS_APART_S
        if self._attempt is None or self._attempt.done() or is_overdue:
            self._began_at = max(now, self._began_at + LOGINS_APART_S)
            self._attempt = Future()
            # A thread, so that the login goes on if its first caller gives up.
            arguments = self._attempt, self._began_at - now
            threading.Thread(target=self._log_in, args=arguments, name="conclave-login", daemon=True).start()
        return self._attempt

    def _log_in(self, attempt: Future[Tls], delay_s: float) -> None:
        sleep(delay_s)
        asked = monotonic()
        try:
            tls, lifetime_s = self._login()
        except Exception as error:
            attempt.set_exception(error)
            return
        with self._lock:
            # A call takes some time, so the last hundredth of a certificate's life is not used.
            self._tls, self._renew_at, self._ends_at = tls, asked + lifetime_s / 2, asked + lifetime_s * 0.99
            attempt.set_result(tls)


def _result(attempt: Future[Tls], wait_s: float) -> Tls:
    # A login that fails at its own deadline says more than a timeout.
    if not wait([attempt], wait_s + LOGINS_APART_S).done:
        raise LoginError("cannot log in: the login did not finish within the deadline", "NO_PROOF")
    error = attempt.exception()
    if isinstance(error, ConclaveError):
        raise LoginError(f"cannot log in: {error.message}", error.reason) from error
    if error is not None:
        raise LoginError(f"cannot log in: getting the token raised {type(error).__name__}", "NO_PROOF") from error
    return attempt.result()
