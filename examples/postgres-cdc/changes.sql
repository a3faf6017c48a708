-- One transaction of the shop, for pgbench.
\set paid random(1, 20000)
\set cancelled random(1, 20000)
begin;
insert into orders (customer, cents) values ('customer ' || :paid % 1000, :cancelled);
update orders set state = 'paid', cents = cents + 1 where id = :paid;
delete from orders where id = :cancelled;
commit;
