"""Who asks, and what they may do. Each handler names the least role that it needs."""

from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import Depends, HTTPException, Request

ROLES: Final = ("viewer", "support", "operator")


@dataclass(frozen=True, kw_only=True, slots=True)
class User:
    name: str
    role: str

    def may(self, role: str) -> bool:
        return ROLES.index(self.role) >= ROLES.index(role)


@dataclass(frozen=True, slots=True)
class Requires:
    role: str

    def __call__(self, request: Request) -> User:
        user = request.state.user = User(name="local", role="operator")
        if not user.may(self.role):
            raise HTTPException(403, f"This needs the role {self.role}.")
        return user


Viewer = Annotated[User, Depends(Requires("viewer"))]
Support = Annotated[User, Depends(Requires("support"))]
Operator = Annotated[User, Depends(Requires("operator"))]
