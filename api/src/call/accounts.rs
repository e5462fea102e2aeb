//! The endpoints for tokens, users, sessions and the audit trail.

use super::{
    parameters::{ACK, TENANT, flag, number, text},
    types::{Body, Call, Parameter, Response, ResponseBody},
};
use crate::{error::Code, path};

const PAGE: &[Parameter] = &[
    text("cursor", "The cursor of the previous page."),
    number("limit", "Maximum number of entries, from 1 to 1000. Defaults to 100."),
];

const LIST_ERRORS: &[Code] = &[Code::InvalidCursor, Code::NotYetSupported];
const WRITE_ERRORS: &[Code] = &[Code::InvalidBody, Code::InsufficientStorage, Code::NotYetSupported];

const fn json(status: u16, about: &'static str, schema: &'static str) -> Response {
    Response {
        status,
        about,
        body: ResponseBody::Json(schema),
    }
}

const fn no_content(about: &'static str) -> Response {
    Response {
        status: 204,
        about,
        body: ResponseBody::Nothing,
    }
}

pub(super) const CREATE_TOKEN: Call = Call {
    method: "POST",
    path: path::TOKENS,
    id: "createToken",
    summary: "Create a token. Needs an admin.",
    query: &[ACK],
    headers: &[],
    body: Body::Json("NewToken"),
    answers: &[json(201, "The token. Its secret cannot be retrieved again.", "CreatedToken")],
    errors: &[
        Code::InvalidBody,
        Code::TooManyCredentials,
        Code::UnsupportedMediaType,
        Code::InsufficientStorage,
        Code::NotYetSupported,
    ],
};

pub(super) const LIST_TOKENS: Call = Call {
    method: "GET",
    path: path::TOKENS,
    id: "listTokens",
    summary: "List the tokens, without their secrets. Needs an admin.",
    query: PAGE,
    headers: &[],
    body: Body::None,
    answers: &[json(200, "A page of tokens.", "TokenPage")],
    errors: LIST_ERRORS,
};

pub(super) const REVOKE_TOKEN: Call = Call {
    method: "DELETE",
    path: path::TOKEN,
    id: "revokeToken",
    summary: "Revoke a token. Needs an admin.",
    query: &[ACK],
    headers: &[],
    body: Body::None,
    answers: &[no_content("The token was revoked, or did not exist.")],
    errors: WRITE_ERRORS,
};

pub(super) const REVOKE_ALL_TOKENS: Call = Call {
    method: "DELETE",
    path: path::TOKENS,
    id: "revokeAllTokens",
    summary: "Revoke every token that was created through this API. Needs an admin.",
    query: &[flag("all", "Must be true, as a confirmation."), ACK],
    headers: &[],
    body: Body::None,
    answers: &[no_content("The tokens were revoked.")],
    errors: WRITE_ERRORS,
};

pub(super) const REGISTER_USER: Call = Call {
    method: "POST",
    path: path::REGISTER,
    id: "registerUser",
    summary: "Create a user in the token's tenant. Needs an admin.",
    query: &[TENANT, ACK],
    headers: &[],
    body: Body::Json("NewUser"),
    answers: &[json(201, "The user.", "User")],
    errors: &[
        Code::InvalidBody,
        Code::TooManyCredentials,
        Code::UserExists,
        Code::UnsupportedMediaType,
        Code::InsufficientStorage,
        Code::NotYetSupported,
    ],
};

pub(super) const LIST_USERS: Call = Call {
    method: "GET",
    path: path::USERS,
    id: "listUsers",
    summary: "List the users. Needs an admin.",
    query: PAGE,
    headers: &[],
    body: Body::None,
    answers: &[json(200, "A page of users.", "UserPage")],
    errors: LIST_ERRORS,
};

pub(super) const UPDATE_USER: Call = Call {
    method: "PATCH",
    path: path::USER,
    id: "updateUser",
    summary: "Change a user's password or permissions. Needs an admin, except for your own password.",
    query: &[ACK],
    headers: &[],
    body: Body::Json("UserUpdate"),
    answers: &[json(200, "The user, whose sessions have ended.", "User")],
    errors: &[
        Code::InvalidBody,
        Code::LoginFailed,
        Code::UserNotFound,
        Code::UnsupportedMediaType,
        Code::InsufficientStorage,
        Code::NotYetSupported,
    ],
};

pub(super) const DELETE_USER: Call = Call {
    method: "DELETE",
    path: path::USER,
    id: "deleteUser",
    summary: "Delete a user and end the user's sessions. Needs an admin.",
    query: &[ACK],
    headers: &[],
    body: Body::None,
    answers: &[no_content("The user was deleted, or did not exist.")],
    errors: WRITE_ERRORS,
};

pub(super) const LOGIN: Call = Call {
    method: "POST",
    path: path::LOGIN,
    id: "login",
    summary: "Start a session with a password. Needs no token.",
    query: &[ACK],
    headers: &[],
    body: Body::Json("Login"),
    answers: &[json(200, "The session's tokens.", "SessionTokens")],
    errors: &[
        Code::InvalidBody,
        Code::LoginFailed,
        Code::UnsupportedMediaType,
        Code::InsufficientStorage,
        Code::NotYetSupported,
    ],
};

pub(super) const REFRESH: Call = Call {
    method: "POST",
    path: path::REFRESH,
    id: "refreshSession",
    summary: "Exchange the refresh token, sent as the bearer token, for new tokens.",
    query: &[ACK],
    headers: &[],
    body: Body::None,
    answers: &[json(
        200,
        "The new tokens. A repetition within 30 s returns the same pair.",
        "SessionTokens",
    )],
    errors: WRITE_ERRORS,
};

pub(super) const LOGOUT: Call = Call {
    method: "POST",
    path: path::LOGOUT,
    id: "logout",
    summary: "End the session of an access token or a refresh token.",
    query: &[ACK],
    headers: &[],
    body: Body::None,
    answers: &[no_content("The session has ended.")],
    errors: WRITE_ERRORS,
};

pub(super) const LIST_AUDIT: Call = Call {
    method: "GET",
    path: path::AUDIT,
    id: "listAuditEntries",
    summary: "List the audit trail, newest first. Needs an admin.",
    query: PAGE,
    headers: &[],
    body: Body::None,
    answers: &[json(200, "A page of entries.", "AuditPage")],
    errors: LIST_ERRORS,
};
