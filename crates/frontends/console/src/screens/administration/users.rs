//! Users and their roles.

use api::Result;
use api::user::{ClusterRole, PATH, ProjectRole, UserView};
use web::{Field, Input, Notice, Page, Table, Text};

use crate::action::{Action, Change, Prompt};
use crate::context::{Context, search_field, segment};
use crate::screens::parts::{buttons, joined, line, note, prompt, ready, table_or};

pub static ADD: Action = Action {
    id: "user-add",
    label: "Add a user",
    route: "PUT /v1/users/x",
    is_dangerous: false,
    prompt: |cx| {
        ready(Ok(ask(
            cx,
            "Add a user",
            "A new user can do nothing until you grant a role.",
            vec![line("name", "Name").required()],
        )))
    },
    plan: |cx| ready(change_user(cx, "PUT", "add")),
};

pub static GRANT: Action = Action {
    id: "user-grant",
    label: "Grant a role",
    route: "PUT /v1/users/x/roles/x",
    is_dangerous: false,
    prompt: |cx| ready(Ok(ask_grant(cx))),
    plan: |cx| ready(change_role(cx, "PUT", "grant")),
};

pub static REVOKE: Action = Action {
    id: "user-revoke",
    label: "Revoke",
    route: "DELETE /v1/users/x/roles/x",
    is_dangerous: true,
    prompt: |cx| {
        let title = format!("Revoke {} from {}", cx.value("role"), cx.value("name"));
        ready(Ok(ask(cx, &title, "The user's tokens lose the role too.", Vec::new())))
    },
    plan: |cx| ready(change_role(cx, "DELETE", "revoke")),
};

pub static DELETE: Action = Action {
    id: "user-delete",
    label: "Delete",
    route: "DELETE /v1/users/x",
    is_dangerous: true,
    prompt: |cx| {
        ready(Ok(ask(
            cx,
            &format!("Delete user {}", cx.value("name")),
            "The user's roles and tokens are deleted too.",
            Vec::new(),
        )))
    },
    plan: |cx| ready(change_user(cx, "DELETE", "delete")),
};

pub async fn list(cx: &Context) -> Result<Page> {
    let users: Vec<UserView> = cx.get(PATH).await?;
    let rows = users.iter().map(|user| row(cx, user)).collect();
    let table = cx.paged(Table::new(&["Name", "Cluster role", "Project roles", "Groups", "Actions"], rows));
    let mut page = Page { filters: vec![search_field(cx)], buttons: buttons(cx, &[&ADD, &GRANT], &[]), ..Page::new("Users") };
    let empty = Notice { buttons: page.buttons.clone(), ..note("No users yet", "Add a user for each person, and grant a role.") };
    page.add("", table_or(cx, table, empty));
    Ok(page)
}

fn row(cx: &Context, user: &UserView) -> Vec<Text> {
    let (name, cluster_role) = (("name", user.name.as_str()), user.cluster_role.map(ClusterRole::word));
    let mut actions = buttons(cx, &[&GRANT], &[name]);
    let revocable = [user.roles.get(&cx.project).map(|role| role.word()), cluster_role.filter(|_| cx.may(ADD.route))];
    for role in revocable.into_iter().flatten() {
        actions.extend(
            REVOKE.button(cx, &[name, ("role", role)]).map(|button| web::Button { text: format!("Revoke {role}"), ..button }),
        );
    }
    actions.extend(DELETE.button(cx, &[name]));
    vec![
        Text::plain(&user.name),
        Text::optional(cluster_role),
        joined(&Vec::from_iter(user.roles.iter().map(|(project, role)| format!("{} in {project}", role.word())))),
        joined(user.external.as_ref().map(|identity| identity.groups.as_slice()).unwrap_or_default()),
        Text::Buttons(actions),
    ]
}

fn ask(cx: &Context, title: &str, explanation: &str, fields: Vec<Field>) -> Prompt {
    Prompt { fields, ..prompt(title.to_owned(), explanation, cx.href("/users", &[])) }
}

fn ask_grant(cx: &Context) -> Prompt {
    let mut roles =
        Vec::from(ProjectRole::ALL.map(|role| (role.word().to_owned(), format!("{} in {}", role.word(), cx.project))));
    if cx.may(ADD.route) && cx.project == api::project::DEFAULT {
        roles.extend(["auditor", "admin"].map(|role| (role.to_owned(), format!("{role} of the cluster"))));
    }
    let fields = vec![
        line("name", "User").value(cx.value("name")).help("A person's name, group:NAME or job:NAME.").required(),
        Field::new("role", "Role", Input::Choice(roles)).value("viewer").required(),
    ];
    ask(
        cx,
        "Grant a role",
        "A viewer reads, an operator also restarts and scales, a deployer also deploys, and an owner also grants roles.",
        fields,
    )
}

fn change_user(cx: &Context, method: &'static str, verb: &str) -> Result<Change> {
    let name = cx.required("name")?;
    Ok(Change::new(method, format!("{PATH}/{}", segment(name)), &["user", verb, name]))
}

fn change_role(cx: &Context, method: &'static str, verb: &str) -> Result<Change> {
    let (name, role) = (cx.required("name")?, cx.required("role")?);
    Ok(Change::new(method, format!("{PATH}/{}/roles/{}", segment(name), segment(role)), &["user", verb, name, role]))
}
