"""Logging in and out with a name and a password from ``console-users.toml``."""

import hmac
import logging
import secrets
import threading
from hashlib import sha256
from typing import Annotated, Final

from fastapi import APIRouter, Depends, Form, HTTPException, Request, Response

from notify.config.users import ConsoleUser, hash_password, read_users
from notify.config.web import Role
from notify.errors import ConfigError
from notify.runtime.telemetry.logs import event, recurring
from notify.web.console.pages import own_path, redirect, render, set_cookie
from notify.web.services import Services, ServicesDep

log = logging.getLogger(__name__)

_COOKIE: Final = "notify_session"
_SESSION_SECONDS: Final = 8 * 3600
_GUESSES: Final = 5
_GUESS_MINUTES: Final = 5
# One password at a time: a flood of guesses gets one processor and scrypt's memory once.
_hashing: Final = threading.Lock()


def _has_login(services: ServicesDep) -> None:
    if services.settings.console.login != "users":
        raise HTTPException(404)


router = APIRouter(dependencies=[Depends(_has_login)])


@router.get("/login")
def login_form(request: Request, next: str = "/") -> Response:
    return render(request, "login.html", name="", next=next)


@router.post("/login")
def log_in(
    request: Request,
    services: ServicesDep,
    name: Annotated[str, Form()] = "",
    password: Annotated[str, Form()] = "",
    next: Annotated[str, Form()] = "/",
) -> Response:
    """Neither the answer nor its time tells whether a name exists."""

    def refuse(status: int, text: str) -> Response:
        return render(request, "login.html", status=status, name=name, next=next, errors={"": text})

    name = name.strip().lower()
    user = _find_user(services, name)
    guesses = _redis_name(user, name)
    if not _hashing.acquire(timeout=3):
        return refuse(429, "Too many logins at once. Try again.")
    try:
        if services.stores.sessions.count_guess(guesses, _GUESS_MINUTES * 60) > _GUESSES:
            return refuse(429, f"Too many wrong passwords. Try again in {_GUESS_MINUTES} minutes.")
        if user is None:
            hash_password(password)
        if user is None or not user.has_password(password):
            # An unknown name may be a password in the wrong field.
            log.warning("login refused", extra=event(user=name if user else "unknown"))
            return refuse(403, "The name or the password is wrong.")
    finally:
        _hashing.release()
    cookie = f"{name}:{secrets.token_urlsafe(32)}"
    services.stores.sessions.forget_guesses(guesses)
    services.stores.sessions.begin(_redis_name(user, cookie), _SESSION_SECONDS)
    log.info("logged in", extra=event(user=name))
    response = redirect(own_path(next))
    set_cookie(request, response, _COOKIE, cookie, seconds=_SESSION_SECONDS)
    return response


@router.post("/logout")
def log_out(request: Request, services: ServicesDep) -> Response:
    cookie = request.cookies.get(_COOKIE, "")
    services.stores.sessions.end(
        _redis_name(_find_user(services, cookie.partition(":")[0]), cookie)
    )
    response = redirect("/login", "You are logged out.")
    response.delete_cookie(_COOKIE)
    return response


def logged_in(request: Request, services: Services) -> tuple[str, Role] | None:
    """The name and the present role of the user whose session this is."""
    cookie = request.cookies.get(_COOKIE, "")
    name = cookie.partition(":")[0]
    user = _find_user(services, name)
    if user and services.stores.sessions.is_open(_redis_name(user, cookie)):
        return name, user.role
    return None


def session_mark(request: Request) -> str:
    """Tells this login from all others, without revealing its cookie."""
    login = f"{request.state.user.name} {request.cookies.get(_COOKIE, '')}"
    return sha256(login.encode(errors="replace")).hexdigest()[:16]


def _find_user(services: Services, name: str) -> ConsoleUser | None:
    """Reads the file anew, so that a removed user is out at once."""
    try:
        return read_users(services.settings.directory).get(name)
    except ConfigError as error:
        # The problems name users, and whoever asks is not known yet.
        log.error("nobody can log in", extra=recurring(problems=error.problems))
        raise ConfigError(["the users file has an error; run notify config check"]) from None


def _redis_name(user: ConsoleUser | None, text: str) -> str:
    """What stands in Redis for a cookie or a name.

    The password's hash is the key. So a new password ends the user's sessions, and access to Redis
    is not enough to steal or to make one.
    """
    key = user.password_hash if user else ""
    return hmac.new(key.encode(), text.encode(errors="replace"), "sha256").hexdigest()
